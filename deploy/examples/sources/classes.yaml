# The source classes that the examples need. `codeco dev` applies this file, and plays some sources of each class.
# On another fleet, put in the ids of your own devices, which `lsusb` shows, and run `codeco apply -f` on it as an admin.

# doorbell.yaml: a USB camera, and a counter of visitors whose program reports in a file.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: camera}
spec:
  video: {vendor: "1209", product: "0001"}
  exclusive: true
  period: 1s
  settle: 2s                              # short, so that you need not wait; the default is 10s
---
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: visitors}
spec:
  folder: {}
  period: 2s
  settle: 2s
---
# infrastructure-monitoring.yaml
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: street-camera}
spec:
  video: {vendor: "1209", product: "0002"}
  exclusive: true
  residency: [eu-edge, eu-cloud]          # also holds for the archive, which a channel joins to the cameras
---
# decentralised-grids.yaml: a program beside each meter reports it in a file. A broker's topics would do as well.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: meter}
spec:
  folder: {}
  exclusive: true
  residency: [eu-edge]
  attributes: {unit: V}
---
# agv-control.yaml: the access point with which the vehicles are associated reports them in a file.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: vehicles}
spec:
  folder: {}
  period: 2s
  settle: 2s
---
# vehicular-digital-twin.yaml: the radio of a roadside unit, at a serial port.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: roadside-radio}
spec:
  serial: {vendor: "1209", product: "0003"}
  exclusive: true

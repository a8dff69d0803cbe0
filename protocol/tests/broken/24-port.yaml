apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop, namespace: Live}
spec:
  codecoapp-msspec:
  - serviceName: web
    podspec: {containers: [{name: c, image: i}]}
    serviceChannels:
    - serviceClass: ASURED
      otherService: {serviceName: web, port: 70000}
      advancedChannelSettings: {maxDelay: soon, minBandwidth: 5MB/s}

# Pods that other clusters can dial, without network policies, a class of priority, guards or a standing token.
hubs: ["10.1.2.3:7300"]
dialOutOnly: false
guard: {enabled: false}
join: {renew: false}
priorityClassName: ""
networkPolicy: {enabled: false}

image: {repository: "registry.example:5000/keyval", tag: 1.2.3}
imagePullSecrets: [{name: registry}]
replicas: 5
joinToken: |
  aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.example
certHosts: [kv.example]
clusterDomain: corp.example
storage: {size: 50Gi, className: fast}
logStore: pebble
quota: 1.5GiB
resources: {requests: {cpu: 2, memory: 8Gi}, limits: {memory: 8Gi}}
env: {KEYVAL_AUTO_REJOIN: true, KEYVAL_MAX_WATCHES: 2000000, KEYVAL_LOG_FORMAT: json}
podAnnotations: {team: shop}
podLabels: {tier: data}
extraVolumes: [{name: audit, persistentVolumeClaim: {claimName: audit}}]
extraVolumeMounts: [{name: audit, mountPath: /var/log/keyval}]
updateStrategy: OnDelete
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}}
priorityClassName: high
topologySpreadConstraints: [{maxSkew: 1, topologyKey: room, whenUnsatisfiable: ScheduleAnyway}]
nodeSelector: {disk: ssd}
tolerations: [{key: stores, operator: Exists}]
podSecurityContext: {runAsUser: null}
networkPolicy: {extraClients: [{ipBlock: {cidr: 10.1.0.0/16}}]}
archive:
  enabled: true
  existingSecret: bucket
  serviceAccountName: backups
  keep: 30d
  verify: {existingSecret: key}
  env: {HTTPS_PROXY: {valueFrom: {secretKeyRef: {name: proxy, key: url}}}}
  podLabels: {egress: bucket}
  podAnnotations: {role: backups}
podMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {role: alerts}}

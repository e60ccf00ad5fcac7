# Logs in before the backup.
- op: copy
  from: /spec/jobTemplate/spec/template/spec/initContainers/0
  path: /spec/jobTemplate/spec/template/spec/initContainers/0
- op: replace
  path: /spec/jobTemplate/spec/template/spec/initContainers/0/name
  value: login
- op: replace
  path: /spec/jobTemplate/spec/template/spec/initContainers/0/args
  value: [login, -token-file, /etc/keyval/backup/token, "https://keyval:11000"]
- op: add
  path: /spec/jobTemplate/spec/template/spec/initContainers/0/volumeMounts/-
  value:
    name: token
    mountPath: /etc/keyval/backup
    readOnly: true
- op: add
  path: /spec/jobTemplate/spec/template/spec/volumes/-
  value:
    name: token
    secret:
      secretName: keyval-backup
      defaultMode: 0440

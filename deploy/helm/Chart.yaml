apiVersion: v2
name: keyval
description: A replicated key-value store
home: https://github.com/forkbikash/keyval
kubeVersion: ">=1.30.0-0"
# make chart sets both versions.
version: 0.0.0
appVersion: ""

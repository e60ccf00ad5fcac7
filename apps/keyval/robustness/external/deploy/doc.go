// Package deploy tests the manifests in deploy/kubernetes, and the Helm chart in deploy/helm.
// The tests run each pod in a network namespace, with a stable name and a new address
// at every start. Most of them simulate the controllers too. Those of make kubernetes-check use the
// real API server, controllers, kubectl and helm.
package deploy

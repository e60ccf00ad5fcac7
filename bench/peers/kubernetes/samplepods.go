package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// A samplePod is a running pod as an API server has stored it: in protobuf, with its defaults and
// managed fields.
type samplePod struct{ name, uid, encoded string }

// podName returns names of equal length, so that one can replace another in an encoded pod.
func podName(i int) string { return fmt.Sprintf("checkout-%010d", i) }

// named returns the encoded pod with another name and a random UID. No two writes are therefore equal.
func (p samplePod) named(name string) string {
	uid := (rand.Text() + rand.Text())[:len(p.uid)]
	return strings.Replace(strings.Replace(p.encoded, p.name, name, 1), p.uid, uid, 1)
}

// encodePods has a real API server store pods of about 10 to 100 KB, most of them small.
func encodePods(ctx context.Context, s store, bin string) (all []samplePod, err error) {
	const namespace = "/api/v1/namespaces/default"
	err = s.with(ctx, func(c *cluster) error {
		p := &controlPlane{Dir: c.Dir, token: rand.Text()}
		defer p.KillAll()
		if err := p.startAPIServer(ctx, bin, c); err != nil {
			return err
		}
		defer p.client.CloseIdleConnections()
		if err := p.awaitPath(ctx, namespace); err != nil {
			return err
		}
		if _, err := p.call(ctx, http.MethodPost, namespace+"/serviceaccounts", "metadata: {name: default}"); err != nil {
			return err
		}
		client, err := c.connect()
		if err != nil {
			return err
		}
		for i, containers := range []int{2, 2, 2, 3, 3, 3, 4, 4, 5, 6, 7, 8, 12, 20} {
			name := podName(i)
			manifest := podManifest(name, containers)
			if _, err := p.call(ctx, http.MethodPost, namespace+"/pods?fieldManager=kube-controller-manager", manifest); err != nil {
				return err
			}
			data, err := p.call(ctx, http.MethodPut, namespace+"/pods/"+name+"/status?fieldManager=kubelet", manifest)
			if err != nil {
				return err
			}
			var pod struct{ Metadata struct{ UID string } }
			if err := json.Unmarshal(data, &pod); err != nil {
				return err
			}
			within, cancel := context.WithTimeout(ctx, requestTimeout)
			stored, err := client.Get(within, "/registry/pods/default/"+name)
			if cancel(); err != nil {
				return err
			}
			if len(stored.Kvs) == 0 {
				return fmt.Errorf("the API server has not stored the pod %s", name)
			}
			all = append(all, samplePod{name, pod.Metadata.UID, string(stored.Kvs[0].Value)})
		}
		return nil
	})
	return all, err
}

// podManifest returns a pod with its status. Its digests and host names differ, as real ones do.
func podManifest(name string, containers int) string {
	var specs, statuses strings.Builder
	for c := range containers {
		hash := func(of string) [sha256.Size]byte { return sha256.Sum256(fmt.Append(nil, name, c, of)) }
		fmt.Fprintf(&specs, containerManifest, c, hash("image"), 8000+c)
		for service := range strings.FieldsSeq("orders payments inventory search ledger mail tracing sessions") {
			fmt.Fprintf(&specs, envManifest, strings.ToUpper(service), service, hash(service), hash(service+" client"))
		}
		fmt.Fprintf(&statuses, containerStatusManifest, c, hash("image"), hash("container"))
	}
	return fmt.Sprintf(runningPodManifest, name, &specs, &statuses)
}

const runningPodManifest = `apiVersion: v1
kind: Pod
metadata:
  name: %s
  labels: {app.kubernetes.io/name: checkout, app.kubernetes.io/part-of: shop, pod-template-hash: 7c9d5f6b84}
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8000"}
spec:
  nodeName: node-1
  volumes: [{name: config, configMap: {name: checkout}}, {name: cache, emptyDir: {}}]
  containers:
%sstatus:
  phase: Running
  qosClass: Burstable
  hostIP: 192.0.2.17
  podIP: 198.51.100.23
  conditions:
  - {type: PodScheduled, status: "True", lastTransitionTime: "2026-03-02T10:15:01Z"}
  - {type: Initialized, status: "True", lastTransitionTime: "2026-03-02T10:15:03Z"}
  - {type: Ready, status: "True", lastTransitionTime: "2026-03-02T10:15:19Z"}
  containerStatuses:
%s`

const containerManifest = `  - name: app-%[1]d
    image: example.com/shop/app-%[1]d@sha256:%[2]x
    ports: [{containerPort: %[3]d}]
    resources: {requests: {cpu: 250m, memory: 256Mi}, limits: {memory: 1Gi}}
    readinessProbe: {httpGet: {path: /readyz, port: %[3]d}}
    securityContext: {runAsNonRoot: true, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: config, mountPath: /etc/app}, {name: cache, mountPath: /var/cache/app}]
    env:
`

const envManifest = `    - {name: %[1]s_URL, value: "https://%[2]s-%.5[3]x.example.com"}
    - {name: %[1]s_CLIENT_ID, value: "%.16[4]x"}
    - {name: %[1]s_TOKEN, valueFrom: {secretKeyRef: {name: %[2]s, key: token}}}
`

const containerStatusManifest = `  - name: app-%[1]d
    ready: true
    image: example.com/shop/app-%[1]d
    imageID: example.com/shop/app-%[1]d@sha256:%[2]x
    containerID: containerd://%[3]x
    state: {running: {startedAt: "2026-03-02T10:15:09Z"}}
`

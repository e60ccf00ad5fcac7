//go:build linux && long

package walkthrough

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Compose reads the file, and machines stand in for its containers, so that no Docker engine is needed.
func TestCompose(t *testing.T) {
	harness.SkipInCI(t)
	s := bootInstalled(t, 4)
	var stderr strings.Builder
	cmd := exec.Command(harness.NeedTool(t, "deploy/bin/docker-compose"), "config", "--format", "json")
	cmd.Dir, cmd.Env, cmd.Stderr = filepath.Join(s.root, "deploy/compose"), append(os.Environ(), "KEYVAL_IMAGE=keyval:0.2.0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("docker-compose config: %v\n%s", err, &stderr)
	}
	var config struct {
		Services map[string]struct {
			Restart     string
			Environment map[string]string
			Ports       []struct {
				HostIP string `json:"host_ip"`
				Target json.Number
			}
		}
	}
	if err := json.Unmarshal(out, &config); err != nil {
		t.Fatal(err)
	}
	var endpoints []string
	for _, machine := range threeMachines {
		service := config.Services[nameOf(machine)]
		if service.Restart == "" || len(service.Ports) != 1 || service.Ports[0].HostIP != "127.0.0.1" {
			t.Fatalf("%s: got %+v, want a restart policy and one port on loopback", nameOf(machine), service)
		}
		endpoints = append(endpoints, machine+":"+service.Ports[0].Target.String())
		s.do(eachMachine, "echo "+machine+" "+nameOf(machine)+" >>/etc/hosts")
		for name, value := range service.Environment {
			s.do(machine, "echo "+name+"="+value+" >>/etc/keyval.env")
		}
	}
	s.do(eachMachine, "systemctl start keyval")
	s.do(eachMachine, ready)
	// Like Docker's host, the fourth machine cannot resolve the nodes' names.
	for _, endpoint := range endpoints {
		s.do(address(4), "keyval put -timeout 60s -endpoints "+endpoint+" last "+endpoint)
		s.do(single, "keyval get -timeout 60s last", endpoint)
	}
}

// Package cluster has the commands that inspect, configure and measure a cluster and its members.
package cluster

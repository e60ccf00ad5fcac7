// Package scenes provides guided tours of Raft. Each scene narrates what it does to a real
// cluster and waits for the nodes to react. Nothing is staged, so a scene fails if the cluster
// behaves differently.
package scenes

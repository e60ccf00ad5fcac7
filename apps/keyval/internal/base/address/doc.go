// Package address validates and classifies the node addresses that users give. It never resolves or
// dials them. Its errors say what to write instead.
package address

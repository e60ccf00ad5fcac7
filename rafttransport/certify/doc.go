// Package certify builds a program that checks transports against every rule of package
// transporttest and writes a scorecard: a table, JSON, a web page and badges.
//
//	func main() {
//		certify.Main(
//			certify.Transport{Name: "mine", Open: mytransport.Open},
//		)
//	}
//
// The verdict covers the rules that hashicorp/raft relies on, and those about TLS. It is
// "not checked" if none is broken, but one could not run. The other rules are advice, and are
// reported separately.
package certify

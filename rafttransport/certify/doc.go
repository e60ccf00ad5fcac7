// Package certify builds a program that checks transports against every rule of package
// transporttest and writes a scorecard: a table, JSON, a web page and badges.
//
//	func main() {
//		certify.Main(
//			certify.Transport{Name: "mine", Open: mytransport.Open},
//		)
//	}
//
// Rules that hashicorp/raft relies on are reported separately from those of keyval's own
// contract, which transports for other programs may not need.
package certify

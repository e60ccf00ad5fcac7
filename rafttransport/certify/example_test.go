package certify_test

import (
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/certify"
)

// open stands for the Open function of the transport under test.
var open rafttransport.Opener

// This is a whole program.
func ExampleMain() {
	certify.Main(
		certify.Transport{Name: "mine", Open: open},
	)
}

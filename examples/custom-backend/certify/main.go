// Command certify runs every check of the kits on filelog, and writes a scorecard.
package main

import (
	"github.com/forkbikash/keyval/logstore/certify"

	"github.com/forkbikash/keyval/examples/custom-backend/filelog"
)

func main() {
	certify.Main(certify.Store{Name: "mine", Open: filelog.Open})
}

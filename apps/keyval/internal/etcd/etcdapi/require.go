//go:build require

package etcdapi

// This import only raises the required version of the module. A dependency of pebble requires
// a version from 2023, whose packages have since moved to a separate module; importers of this
// package would fail to build with it.
import _ "google.golang.org/genproto/googleapis/type/month"

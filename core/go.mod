module github.com/forkbikash/keyval/core

go 1.27.0

require (
	github.com/cespare/xxhash/v2 v2.3.0
	github.com/forkbikash/keyval/client v0.0.0-20270110075203-320a8abdcbb3
	github.com/forkbikash/keyval/rafttransport v0.0.0-20270110075203-320a8abdcbb3
	github.com/forkbikash/keyval/transport v0.0.0-20270110075203-320a8abdcbb3
	github.com/hashicorp/go-hclog v1.6.3
	github.com/hashicorp/raft v1.7.3
	github.com/klauspost/compress v1.21.1
	golang.org/x/crypto v0.62.0
	golang.org/x/sync v0.25.0
	golang.org/x/sys v0.51.0
	golang.org/x/text v0.45.0
	golang.org/x/time v0.16.0
	google.golang.org/protobuf v1.36.12
	pgregory.net/rapid v1.3.0
)

require (
	github.com/armon/go-metrics v0.4.1 // indirect
	github.com/fatih/color v1.19.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.0 // indirect
	github.com/hashicorp/go-metrics v0.5.4 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/golang-lru v0.5.4 // indirect
	github.com/mattn/go-colorable v0.1.15 // indirect
	github.com/mattn/go-isatty v0.0.24 // indirect
)

#!/bin/bash
# launch.sh is linked as etcd and as etcdctl in the folder where the suite looks for them. It starts
# the program real/NAME next to it, on ports that ns.sh allows instead of 20000 and up. With
# EXPECT_TLS=1 it uses TLS where the suite uses plain text. (The suite passes only a few variables
# to its programs, including those that begin with EXPECT_.)
set -- "${@//localhost:20/localhost:23}"
if [ -n "${EXPECT_TLS:-}" ]; then
	set -- "${@//http:/https:}"
	case $0 in
	*/etcdctl) set -- --cacert="$EXPECT_CERTS/ca.crt" "$@" ;;
	*) set -- --{,peer-}cert-file="$EXPECT_CERTS/server.crt" --{,peer-}key-file="$EXPECT_CERTS/server.key.insecure" \
		--peer-trusted-ca-file="$EXPECT_CERTS/ca.crt" "$@" ;;
	esac
fi
exec "${0%/*}/real/${0##*/}" "$@"

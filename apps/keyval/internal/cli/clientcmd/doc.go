// Package clientcmd implements the commands that connect to a cluster, such as keyval get. Related
// commands share a file, and command.go has what all of them have in common. They are tested by the
// recorded sessions in app/testdata.
package clientcmd

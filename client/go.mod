module github.com/forkbikash/keyval/client

go 1.27.0

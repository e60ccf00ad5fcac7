package main

import "github.com/forkbikash/keyval/apps/keyval/app"

func main() { app.Main(app.Builtin()) }

// Package plugs is the table of a program's pluggable backends: log stores and transports, keyed by
// the names that flags use. [Builtin] returns those that come with keyval.
package plugs

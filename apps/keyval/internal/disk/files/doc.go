// Package files writes files so that they survive a power loss, and examines them.
package files

// Package keys has the commands that read, write and watch keys.
package keys

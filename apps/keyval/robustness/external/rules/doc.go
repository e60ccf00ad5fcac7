// Package rules has the test that generates the reference pages of the conformance kits' rules.
package rules

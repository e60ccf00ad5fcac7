//go:build linux && long

package walkthrough

import "testing"

// Package internal/examples tests the page's Go code.
func TestRecipes(t *testing.T) { walk(t, "docs/recipes.md", install, node0) }

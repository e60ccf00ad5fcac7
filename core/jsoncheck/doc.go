// Package jsoncheck adds keyval's rules for requests to the JSON library: limits on nesting and size,
// and no two field names that differ only in case. It also describes syntax errors for users.
//
// It serves keyval's own modules, and may change in any release.
package jsoncheck

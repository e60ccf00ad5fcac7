// Package users has the commands for logins, users, roles and tokens.
package users

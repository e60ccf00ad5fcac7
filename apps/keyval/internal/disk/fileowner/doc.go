// Package fileowner reports who owns a file.
package fileowner

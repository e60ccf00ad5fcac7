// Package ui contains the web page of a node, and serves the files of pages from memory. The page uses
// only the public HTTP API. Other pages of keyval take its style from [Assets]: base.css, and
// theme.js for the switch between light and dark.
package ui

// Package openapi pins oapi-codegen, and the library that its generated clients import. A test of the
// program builds such a client with this module's requirements.
package openapi

import _ "github.com/oapi-codegen/runtime" // keeps it in go.mod

// Package render formats the service's responses: as tables for people, and as JSON or YAML for
// programs.
package render

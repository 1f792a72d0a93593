// Package render formats the service's answers: as tables for people, and as JSON or YAML for
// programs.
package render

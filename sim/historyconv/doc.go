// Package historyconv converts applied log entries to the types of package history, so that oracles can
// read a history without the engine. It copies fields by their names, and shares no code with package
// wire, whose translation the oracles thereby check. It panics at commands and results that a history
// has no kind for.
package historyconv

// Package garbage decides how much garbage a node may gather before Go collects it, and when the node gives memory back to the
// system. A busy node gets much room, because requests wait for the collector. A quiet node keeps little more than its data.
package garbage

package replica

import "encoding/binary"

// AppendRelay adds to the note of an entry that a node relayed a command. The first command has number 1. The engine
// learns nothing of it: only the audit log uses it.
func AppendRelay(note []byte, command int, node string) []byte {
	note = binary.AppendUvarint(note, uint64(command))
	note = binary.AppendUvarint(note, uint64(len(node)))
	return append(note, node...)
}

// relays returns the nodes in a note by the numbers of their commands. It ignores what it does not understand.
func relays(note []byte) map[uint32]string {
	if len(note) == 0 {
		return nil
	}
	nodes := map[uint32]string{}
	for len(note) > 0 {
		command, n := binary.Uvarint(note)
		size, m := binary.Uvarint(note[max(n, 0):])
		if n <= 0 || m <= 0 || size > uint64(len(note)-n-m) {
			break
		}
		note = note[n+m:]
		nodes[uint32(command)], note = string(note[:size]), note[size:]
	}
	return nodes
}

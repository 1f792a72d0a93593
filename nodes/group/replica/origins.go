package replica

import "encoding/binary"

// Origin says where a command came from, as the nodes saw it. The engine learns nothing of it: only the audit log uses it.
type Origin struct {
	// Relay is the node that relayed the command to the leader, or empty.
	Relay string
	// Address is the client's address. Credential is the serial number of its certificate, or "password:" and the ID of its password.
	Address, Credential string
}

// AppendOrigin adds the origin of a command to the note of an entry. The first command has number 1.
func AppendOrigin(note []byte, command int, o Origin) []byte {
	note = binary.AppendUvarint(note, uint64(command))
	for _, text := range [...]string{o.Relay, o.Address, o.Credential} {
		note = append(binary.AppendUvarint(note, uint64(len(text))), text...)
	}
	return note
}

// origins returns the origins in a note by the numbers of their commands. It ignores what it does not understand.
func origins(note []byte) map[uint32]*Origin {
	if len(note) == 0 {
		return nil
	}
	all := map[uint32]*Origin{}
	for {
		command, n := binary.Uvarint(note)
		if n <= 0 {
			return all
		}
		note = note[n:]
		o := new(Origin)
		for _, text := range [...]*string{&o.Relay, &o.Address, &o.Credential} {
			size, n := binary.Uvarint(note)
			if n <= 0 || size > uint64(len(note)-n) {
				return all
			}
			*text, note = string(note[n:][:size]), note[n:][size:]
		}
		all[uint32(command)] = o
	}
}

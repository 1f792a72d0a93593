package replica

import "encoding/binary"

// CommandOrigin records where a command came from, as observed by the server. It is only used for the audit
// log and is not visible to the engine.
type CommandOrigin struct {
	// RelayNode is the node that forwarded the command to the leader. It is empty if the command
	// was not forwarded.
	RelayNode string
	// ClientAddress is the client's address. Credential is either the client certificate's serial number or
	// "password:" followed by the password ID.
	ClientAddress, Credential string
}

// AppendCommandOrigin encodes a command's origin and appends it to note, the metadata stored with a log
// entry. command is the command's 1-based index in the entry.
func AppendCommandOrigin(note []byte, command int, o CommandOrigin) []byte {
	note = binary.AppendUvarint(note, uint64(command))
	for _, text := range [...]string{o.RelayNode, o.ClientAddress, o.Credential} {
		note = append(binary.AppendUvarint(note, uint64(len(text))), text...)
	}
	return note
}

// decodeCommandOrigins decodes the records written by AppendCommandOrigin into a map keyed by command index. It stops at
// the first malformed record.
func decodeCommandOrigins(note []byte) map[uint32]*CommandOrigin {
	if len(note) == 0 {
		return nil
	}
	all := map[uint32]*CommandOrigin{}
	for {
		command, n := binary.Uvarint(note)
		if n <= 0 {
			return all
		}
		note = note[n:]
		o := new(CommandOrigin)
		for _, text := range [...]*string{&o.RelayNode, &o.ClientAddress, &o.Credential} {
			size, n := binary.Uvarint(note)
			if n <= 0 || size > uint64(len(note)-n) {
				return all
			}
			*text, note = string(note[n:][:size]), note[n:][size:]
		}
		all[uint32(command)] = o
	}
}

package render

import (
	"io"

	"lockstep/client/admin"
)

// WriteMembers prints the members of the cluster.
func WriteMembers(w io.Writer, f Format, members []admin.MemberInfo) error {
	if f != FormatTable {
		return EncodeDocument(w, f, map[string][]admin.MemberInfo{"members": members})
	}
	t := newTable("NODE", "ADDRESS", "VOTE", "DISK", "STATE")
	var plans []string
	for _, m := range members {
		vote := "no"
		disk := "known"
		state := "not connected"
		switch {
		case m.Joining:
			vote = "joining"
		case m.Voter:
			vote = "yes"
		}
		switch {
		case m.Replaces != "":
			plans = append(plans, m.Node+" will replace "+m.Replaces)
		case m.Joining:
			plans = append(plans, m.Node+" will become a voter")
		}
		if m.DiskID == "" {
			disk = "not seen yet"
		}
		switch {
		case m.Leader:
			state = "leader"
		case m.Connected:
			state = "connected"
		}
		t.addRow(m.Node, m.Address, vote, disk, state)
	}
	var p textBuffer
	p.printTable(t)
	for _, plan := range plans {
		p.printf("\n%s once it is running and has caught up.\n", plan)
	}
	return p.flushTo(w)
}

package render

import (
	"fmt"
	"strings"

	"lockstep/api/capacity"
	"lockstep/internal/diagnosis"
	"lockstep/internal/prose"
)

// printCapacity prints a summary of capacity usage, or a full table if c.ShowAllLimits is set. It prints
// nothing if the user does not have permission to view usage.
func (b *textBuffer) printCapacity(c ClusterStatus) {
	m := c.toProto()
	t := newTable("CAPACITY", "USED>", "LIMIT>", "USE%>", "NODE", "LARGEST")
	var budgets []string
	for _, l := range capacity.All() {
		u, node := diagnosis.HighestUsage(m, l)
		if u.Limit == 0 {
			t.addRow(l.Name)
			continue
		}
		percent := fmt.Sprintf("%d%%", int(u.Percent()))
		t.addRow(l.Name, diagnosis.FormatLimitValue(l, u.Used), diagnosis.FormatLimitValue(l, u.Limit), percent, node, u.TopConsumer)
		if l.Scope == capacity.ScopeBudget {
			budgets = append(budgets, l.Name+" "+percent)
		}
	}
	if len(budgets) == 0 {
		return
	}
	if !c.ShowAllLimits {
		b.printf("Capacity used: %s (all limits: --capacity).\n", strings.Join(budgets, ", "))
		return
	}
	b.printTable(t)
	b.printf("\n")
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.DiskFreeBytes != nil {
			b.printf("%s has %s of free disk space.\n", n.Node, prose.FormatBytes(int64(*n.Status.DiskFreeBytes)))
		}
	}
}

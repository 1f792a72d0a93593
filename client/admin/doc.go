// Package admin operates a Lockstep cluster, and acquires no locks. It uses a client of package [lockstep/client]:
//
//	members, err := admin.New(c).ListMembers(ctx)
//
// The methods of [Client] fall into these groups:
//
//   - Nodes: [Client.Status], [Client.ListMembers], [Client.AddMember], [Client.RemoveMember], [Client.TransferLeadership].
//   - Permissions, quotas and passwords: [Client.Access], [Client.SetACL], [Client.IssuePassword].
//   - Namespaces: [Client.SetRules].
//   - The locks of others: [Client.Revoke], [Client.Break], [Client.ListLeftovers], [Client.Free].
//   - Records: [Client.Backup], [Client.History], [Client.ListDeadlocks].
//
// Errors are defined in package client. A method returns [client.ErrNotPermitted] if the caller lacks a permission.
//
// # Changing members
//
// A method that changes the members returns the new list, and is safe to repeat. Errors:
//
//   - [client.ErrInvalid] with [client.ReasonMembership]: the cluster rejects the change. The error says why, and what to do.
//   - [client.ErrUnavailable]: no leader has answered. With [client.ErrOutcomeUnknown], the change may still take effect.
package admin

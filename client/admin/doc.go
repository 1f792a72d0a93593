// Package admin provides administrative operations for a Lockstep cluster. It wraps a client from
// package [lockstep/client]:
//
//	members, err := admin.New(c).ListMembers(ctx)
//
// The methods of [Client] fall into these groups:
//
//   - Nodes: [Client.Status], [Client.ListMembers], [Client.AddMember], [Client.RemoveMember], [Client.TransferLeadership].
//   - Permissions, quotas and passwords: [Client.Access], [Client.SetACL], [Client.IssuePassword].
//   - Namespaces: [Client.SetRules].
//   - Other clients' locks: [Client.Revoke], [Client.Break], [Client.ListOrphans], [Client.FreeOrphan].
//   - Records: [Client.Backup], [Client.History], [Client.ListDeadlocks].
//
// Methods return the errors defined in package client, including [client.ErrNotPermitted] if the
// caller does not have the required permission.
//
// # Membership changes
//
// Methods that change cluster membership return the updated member list. They are retried
// automatically, and take effect at most once. They can fail with:
//
//   - [client.ErrInvalid] with [client.ReasonMembership]: the cluster rejected the change.
//   - [client.ErrInvalid] with [client.ReasonMembershipChanged]: another change was made in the meantime.
//   - [client.ErrUnavailable]: no leader responded.
//
// If the error also matches [client.ErrOutcomeUnknown], a response was lost, and the change may have
// taken effect or may still do so.
package admin

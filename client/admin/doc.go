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
//   - Other clients' locks: [Client.Revoke], [Client.Break], [Client.ListLeftovers], [Client.Free].
//   - Records: [Client.Backup], [Client.History], [Client.ListDeadlocks].
//
// Methods return the errors defined in package client, including [client.ErrNotPermitted] if the
// caller does not have the required permission.
//
// # Membership changes
//
// Methods that change cluster membership return the updated member list. They identify the node by
// name and are retried automatically, so wait for one change to return before starting another on the
// same node. They can fail with:
//
//   - [client.ErrInvalid] with [client.ReasonMembership]: the cluster rejected the change.
//   - [client.ErrUnavailable]: no leader responded. If the error also matches
//     [client.ErrOutcomeUnknown], the change may still take effect.
package admin

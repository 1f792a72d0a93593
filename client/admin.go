package client

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Admin has the calls of operators, which affect others: they take locks away, set the rules of
// namespaces and change the members of the cluster. It is safe for concurrent use.
type Admin struct {
	client *Client
	// through is the session of the requests, or nil for the session of Client.Acquire.
	through *Session
}

// Admin returns the calls of operators.
func (c *Client) Admin() *Admin { return &Admin{client: c} }

// Admin returns the calls of operators, as requests of this session.
func (s *Session) Admin() *Admin { return &Admin{client: s.client, through: s} }

func (a *Admin) session(ctx context.Context) (*Session, error) {
	if a.through != nil {
		return a.through, nil
	}
	return a.client.own.get(ctx, a.client)
}

// SetRules changes the rules of the namespace at path, such as "/orders". With path "/" it changes
// the defaults for namespaces without rules. RulePolicy, RuleStep and RuleSeed can also be set for a single lock
// if the namespace's hierarchy is off. Rules that are not given stay as they are. Errors are
// ReasonNamespaceInUse, ErrInvalid, ErrUnavailable, ErrOutcomeUnknown and
// ErrSessionExpired.
func (a *Admin) SetRules(ctx context.Context, path string, rules ...Rule) error {
	s, err := a.session(ctx)
	if err != nil {
		return err
	}
	w := s.newWrite("set rules", path)
	msg := &lockstepv1.SetRules{Header: &w.header, Path: path}
	o := ruleOptions{msg: msg}
	for _, set := range rules {
		set(&o)
	}
	if o.wrong != "" {
		return &Error{Op: "set rules", Path: path, Err: ErrInvalid, Detail: o.wrong}
	}
	w.frame.Body = &lockstepv1.ClientFrame_SetRules{SetRules: msg}
	_, err = change(ctx, w, (*lockstepv1.NodeFrame).GetDone)
	return err
}

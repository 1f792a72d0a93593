package engine

import "cmp"

// Client describes the client of a session or lease. It is immutable.
type Client struct {
	// Principal is the authenticated identity.
	Principal string
	// Label, Host and Kind are supplied by the client and are not interpreted by the engine. Label is a free-form
	// description, Host is the machine name, and Kind is a tag that lets cooperating clients identify each other.
	Label, Host, Kind string
	// Lease is set if the client has a lease instead of a session.
	Lease bool
}

func (c *OpenSession) client() Client {
	return Client{Principal: c.Principal, Label: c.Label, Host: c.Host, Kind: c.ClientKind}
}

func (c *AcquireLease) client() Client {
	return Client{Principal: c.Principal, Label: c.Label, Host: c.Host, Kind: c.ClientKind, Lease: true}
}

func (c *ChangeKeys) client() Client {
	return Client{Principal: c.Principal, Label: c.Label, Host: c.Host, Lease: true}
}

// check validates the client-supplied fields.
func (c Client) check() error {
	return cmp.Or(
		checkText("label", c.Label, MaxLabelBytes),
		checkText("host", c.Host, MaxHostBytes),
		checkText("client kind", c.Kind, MaxClientKindBytes),
	)
}

// client encodes c without the Lease field, which is implied by the record type.
func (x codec) client(c *Client) codec {
	return x.string(&c.Principal).string(&c.Label).string(&c.Host).string(&c.Kind)
}

package engine

// Client describes the client of a session or lease. It is immutable.
type Client struct {
	// Principal is the authenticated identity.
	Principal string
	// Label, Host and Kind are chosen by the client, and the engine only stores them. Label is free
	// text for people. Host names the machine. Kind is a tag by which clients recognize each other.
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

// check validates the fields that the client chooses.
func (c Client) check() string {
	return firstOf(
		checkText("label", c.Label, MaxLabelBytes),
		checkText("host", c.Host, MaxHostBytes),
		checkText("client kind", c.Kind, MaxClientKindBytes),
	)
}

// client omits Lease, which follows from the type of the record.
func (x codec) client(c *Client) codec {
	return x.string(&c.Principal).string(&c.Label).string(&c.Host).string(&c.Kind)
}

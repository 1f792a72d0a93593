package fault

import (
	"time"

	"lockstep/chaos/field"
)

// Clients that cannot reach the nodes they need.
var reachKinds = []Kind{
	{
		Name: "client-without-leader", Family: network, Needs: CanCut, Least: 200 * time.Millisecond,
		Does:  "a client reaches every node except the leader",
		Heals: "the client reaches that node again",
		new:   func() Effect { return new(clientWithoutLeader) },
	},
	{
		Name: "client-cut-off", Family: network, Needs: CanCut, Least: 200 * time.Millisecond, Lasts: SpanAboutTTL,
		Does:  "a client cannot reach any node",
		Heals: "the client reaches the nodes again",
		new:   func() Effect { return new(clientCutOff) },
	},
	{
		Name: "client-one-node", Family: network, Needs: CanCut, Least: 200 * time.Millisecond, when: severalNodes,
		Does:  "a client can reach only one node",
		Heals: "the client reaches all nodes again",
		new:   func() Effect { return new(clientOneNode) },
	},
	{
		Name: "client-one-way", Family: network, Needs: CanCut, Least: 200 * time.Millisecond,
		Does:  "a client can send to the nodes but not receive from them, or the reverse",
		Heals: "both directions work again",
		new:   func() Effect { return new(clientOneWay) },
	},
	{
		Name: "clients-cut-off", Family: network, Needs: CanCut, Least: 200 * time.Millisecond,
		Does:  "no client can reach any node, and the nodes reach each other",
		Heals: "the clients reach the nodes again",
		new:   func() Effect { return new(clientsCutOff) },
	},
	{
		Name: "client-flap", Family: network, Needs: CanCut, Least: 500 * time.Millisecond,
		Does:  "the links between a client and all nodes are cut and restored repeatedly",
		Heals: "the links stay up",
		new:   func() Effect { return new(clientFlap) },
	},
	{
		Name: "slow-client", Family: network, Needs: CanImpair, Least: 200 * time.Millisecond,
		Does:  "every packet to and from a client is delayed",
		Heals: "packets arrive as fast as before",
		new:   func() Effect { return new(slowClient) },
	},
}

type clientWithoutLeader struct{ client string }

func (*clientWithoutLeader) Kind() string { return "client-without-leader" }
func (f *clientWithoutLeader) Fields() []field.Field {
	return []field.Field{clientAim("client", &f.client)}
}

func (f *clientWithoutLeader) begin(in *Injection) error {
	client, err := in.aim(f.client, in.clients())
	if err != nil {
		return err
	}
	leader, err := in.aim(aimLeader, in.members())
	if err != nil {
		return err
	}
	in.part(client, leader)
	return nil
}

type clientCutOff struct{ client string }

func (*clientCutOff) Kind() string            { return "client-cut-off" }
func (f *clientCutOff) Fields() []field.Field { return []field.Field{clientAim("client", &f.client)} }

func (f *clientCutOff) begin(in *Injection) error {
	return in.one(f.client, in.clients(), func(client string) { in.apart([]string{client}, in.members()) })
}

type clientOneNode struct{ client, who string }

func (*clientOneNode) Kind() string { return "client-one-node" }
func (f *clientOneNode) Fields() []field.Field {
	return []field.Field{clientAim("client", &f.client), nodeAim(&f.who, aimFollower)}
}

func (f *clientOneNode) begin(in *Injection) error {
	client, err := in.aim(f.client, in.clients())
	if err != nil {
		return err
	}
	node, err := in.aim(f.who, in.members())
	if err != nil {
		return err
	}
	for _, other := range in.members() {
		if other != node {
			in.part(client, other)
		}
	}
	return nil
}

type clientOneWay struct {
	client string
	sense  sense
}

func (*clientOneWay) Kind() string { return "client-one-way" }
func (f *clientOneWay) Fields() []field.Field {
	return []field.Field{clientAim("client", &f.client), field.OneOf("is", &f.sense, senses, deaf)}
}

func (f *clientOneWay) begin(in *Injection) error {
	client, err := in.aim(f.client, in.clients())
	if err != nil {
		return err
	}
	for _, node := range in.members() {
		if f.sense == mute {
			in.cut(client, node)
		} else {
			in.cut(node, client)
		}
	}
	return nil
}

type clientsCutOff struct{}

func (*clientsCutOff) Kind() string          { return "clients-cut-off" }
func (*clientsCutOff) Fields() []field.Field { return nil }

func (*clientsCutOff) begin(in *Injection) error {
	clients := in.clients()
	if len(clients) == 0 {
		return errNobody
	}
	in.affects(clients...)
	in.apart(clients, in.members())
	return nil
}

type clientFlap struct {
	client string
	every  time.Duration
}

func (*clientFlap) Kind() string { return "client-flap" }
func (f *clientFlap) Fields() []field.Field {
	return []field.Field{
		clientAim("client", &f.client),
		field.Duration("every", &f.every, 20*time.Millisecond, time.Minute, 500*time.Millisecond),
	}
}

func (f *clientFlap) begin(in *Injection) error {
	return in.one(f.client, in.clients(), func(client string) { in.flap(client, f.every) })
}

type slowClient struct {
	client string
	by     time.Duration
}

func (*slowClient) Kind() string { return "slow-client" }
func (f *slowClient) Fields() []field.Field {
	return []field.Field{clientAim("client", &f.client), slowness(&f.by)}
}

func (f *slowClient) begin(in *Injection) error {
	client, err := in.aim(f.client, in.clients())
	if err != nil {
		return err
	}
	in.impairAround(client, LinkQuality{Latency: f.by})
	return nil
}

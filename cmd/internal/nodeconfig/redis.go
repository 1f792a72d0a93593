package nodeconfig

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/transport/certs"
)

// MaxDatabases bounds the databases of the Redis port.
const MaxDatabases = 1 << 16

// Redis configures the port for clients of Redis.
type Redis struct {
	// Listen is empty if the node has no such port.
	Listen    string
	Advertise string
	Sentinels []string
	TLS12     bool
	Plain     bool
	Anonymous string
	From      []netip.Prefix
	Databases uint64
}

// RedisAddress returns the address at which clients reach the Redis port. The settings must be valid, and have such a port.
func (s *Settings) RedisAddress() string {
	if s.Redis.Advertise != "" {
		return s.Redis.Advertise
	}
	host, service, _ := net.SplitHostPort(s.Redis.Listen)
	if Anywhere(host) {
		host, _, _ = net.SplitHostPort(s.AdvertiseAddress())
	}
	port, _ := net.LookupPort("tcp", service)
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Warning returns what an operator must know about valid settings, or "".
func (r Redis) Warning() string {
	if r.Listen == "" || !r.Plain || loopback(r.Listen) {
		return ""
	}
	return "redis.plain lets passwords and the values of keys cross the network unencrypted: switch it off when all clients use TLS"
}

func (c *checker) redis() {
	l, r := c.loaded, c.loaded.Redis
	if r.Listen == "" {
		return
	}
	c.address("redis.listen", r.Listen)
	c.check("redis.listen", !samePort(r.Listen, l.Listen), "uses the same port as listen: choose another one, such as 6379")
	c.check("redis.listen", !samePort(r.Listen, l.Admin.Listen), "uses the same port as admin.listen: choose another one, such as 6379")
	c.check("redis.databases", r.Databases >= 1 && r.Databases <= MaxDatabases, "%d is outside the range 1 to %d", r.Databases, MaxDatabases)
	if r.Advertise != "" {
		c.dialable("redis.advertise", r.Advertise)
	}
	for _, address := range r.Sentinels {
		c.dialable("redis.sentinels", address)
	}
	if r.Anonymous == "" {
		return
	}
	c.verdict("redis.anonymous", certs.CheckPrincipal(r.Anonymous))
	// Whoever writes "anonymous: false" must not get an open port.
	c.check("redis.anonymous", !switchWord.MatchString(r.Anonymous),
		"is not a Boolean option: specify a principal, such as redis, or leave it out so that clients must log in")
	c.check("redis.anonymous", loopback(r.Listen) || len(r.From) > 0,
		"anyone who reaches %s would act as %q: list the networks that may connect in redis.from, "+
			"or leave it out and use `lockstep passwords issue`", r.Listen, r.Anonymous)
}

func (c *checker) dialable(key, address string) {
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	c.check(key, err == nil && number != 0 && !Anywhere(host), "clients cannot connect to %q: use host:port, such as 10.0.0.1:6379", address)
}

// addresses lists hosts with their ports.
type addresses []string

func (v *addresses) Set(s string) error {
	*v = slices.Collect(strings.FieldsSeq(strings.ReplaceAll(s, ",", " ")))
	return nil
}
func (v *addresses) String() string { return strings.Join(*v, ",") }
func (v *addresses) Type() string   { return "host:port,..." }

var switchWord = regexp.MustCompile(`^(?i:true|false|yes|no|on|off|none|0|1)$`)

// networks lists networks and single addresses.
type networks []netip.Prefix

func (v *networks) Set(s string) error {
	var read networks
	for part := range strings.FieldsSeq(strings.ReplaceAll(s, ",", " ")) {
		network, err := netip.ParsePrefix(part)
		if address, not := netip.ParseAddr(part); not == nil {
			network, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return fmt.Errorf("%q is not a network: use a value such as 10.0.0.0/8 or 10.0.0.7", part)
		}
		read = append(read, network)
	}
	*v = read
	return nil
}

func (v *networks) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]netip.Prefix(*v)), "[]"), " ", ",")
}
func (v *networks) Type() string { return "network,..." }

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

// MaxRedisDatabases is the upper limit for redis.databases.
const MaxRedisDatabases = 1 << 16

// Redis configures the Redis-compatible listener.
type Redis struct {
	// ListenAddress is empty if the listener is disabled.
	ListenAddress      string
	AdvertiseAddress   string
	SentinelAddresses  []string
	AllowTLS12         bool
	AllowPlaintext     bool
	AnonymousPrincipal string
	AllowedNetworks    []netip.Prefix
	DatabaseCount      uint64
}

// RedisAdvertiseAddress returns the Redis address to advertise. The settings must be valid and have the Redis
// listener enabled.
func (s *Settings) RedisAdvertiseAddress() string {
	if s.Redis.AdvertiseAddress != "" {
		return s.Redis.AdvertiseAddress
	}
	host, service, _ := net.SplitHostPort(s.Redis.ListenAddress)
	if IsWildcardHost(host) {
		host, _, _ = net.SplitHostPort(s.AdvertiseAddress())
	}
	port, _ := net.LookupPort("tcp", service)
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// SecurityWarning returns a warning if the settings are valid but insecure, or "".
func (r Redis) SecurityWarning() string {
	if r.ListenAddress == "" || !r.AllowPlaintext || isLoopbackAddress(r.ListenAddress) {
		return ""
	}
	return "redis.plain allows passwords and values to be sent unencrypted: disable it once all clients use TLS"
}

func (c *configValidator) checkRedisOptions() {
	l, r := c.config, c.config.Redis
	if r.ListenAddress == "" {
		return
	}
	c.checkAddress("redis.listen", r.ListenAddress)
	c.require("redis.listen", !addressesConflict(r.ListenAddress, l.Listen), "uses the same port as listen: choose another one, such as 6379")
	c.require("redis.listen", !addressesConflict(r.ListenAddress, l.Admin.ListenAddress),
		"uses the same port as admin.listen: choose another one, such as 6379")
	c.require("redis.databases", r.DatabaseCount >= 1 && r.DatabaseCount <= MaxRedisDatabases,
		"%d is outside the range 1 to %d", r.DatabaseCount, MaxRedisDatabases)
	if r.AdvertiseAddress != "" {
		c.checkDialableAddress("redis.advertise", r.AdvertiseAddress)
	}
	for _, address := range r.SentinelAddresses {
		c.checkDialableAddress("redis.sentinels", address)
	}
	if r.AnonymousPrincipal == "" {
		return
	}
	c.requireNoError("redis.anonymous", certs.CheckPrincipal(r.AnonymousPrincipal))
	// "anonymous: false" must not enable anonymous access as the principal "false".
	c.require("redis.anonymous", !booleanWordPattern.MatchString(r.AnonymousPrincipal),
		"is not a Boolean option: specify a principal, such as redis, or omit it to require authentication")
	c.require("redis.anonymous", isLoopbackAddress(r.ListenAddress) || len(r.AllowedNetworks) > 0,
		"any client that can reach %s would be logged in as %q: list the allowed networks in redis.from, "+
			"or leave it out and use `lockstep passwords issue`", r.ListenAddress, r.AnonymousPrincipal)
}

func (c *configValidator) checkDialableAddress(key, address string) {
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	c.require(key, err == nil && number != 0 && !IsWildcardHost(host),
		"clients cannot connect to %q: use host:port, such as 10.0.0.1:6379", address)
}

// addressListFlag is a flag value holding host:port pairs.
type addressListFlag []string

func (f *addressListFlag) Set(s string) error {
	*f = slices.Collect(strings.FieldsSeq(strings.ReplaceAll(s, ",", " ")))
	return nil
}
func (f *addressListFlag) String() string { return strings.Join(*f, ",") }
func (f *addressListFlag) Type() string   { return "host:port,..." }

var booleanWordPattern = regexp.MustCompile(`^(?i:true|false|yes|no|on|off|none|0|1)$`)

// networkListFlag is a flag value holding CIDR ranges or individual IP addresses.
type networkListFlag []netip.Prefix

func (f *networkListFlag) Set(s string) error {
	var parsed networkListFlag
	for part := range strings.FieldsSeq(strings.ReplaceAll(s, ",", " ")) {
		network, err := netip.ParsePrefix(part)
		if address, addrErr := netip.ParseAddr(part); addrErr == nil {
			network, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return fmt.Errorf("%q is not a network: use a value such as 10.0.0.0/8 or 10.0.0.7", part)
		}
		parsed = append(parsed, network)
	}
	*f = parsed
	return nil
}

func (f *networkListFlag) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]netip.Prefix(*f)), "[]"), " ", ",")
}
func (f *networkListFlag) Type() string { return "network,..." }

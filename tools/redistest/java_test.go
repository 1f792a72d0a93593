package redistest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

var javaClients = []string{"lettuce", "jedis"}

const minuteMillis, hourMillis = 60_000, 3_600_000

// buildJavaDriver compiles the driver and returns the class path of its dependencies.
var buildJavaDriver = sync.OnceValues(func() ([]byte, error) {
	maven := exec.Command("mvn", "-B", "-q", "-f", "java", "compile", "dependency:build-classpath", "-Dmdep.outputFile=target/classpath")
	maven.Env = append(os.Environ(), "MAVEN_OPTS=-XX:TieredStopAtLevel=1 "+os.Getenv("MAVEN_OPTS"))
	if output, err := maven.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, output)
	}
	return os.ReadFile("java/target/classpath")
})

func hasMaven() bool {
	_, err := exec.LookPath("mvn")
	return err == nil
}

func javaArgs(t *testing.T, client string, properties ...string) []string {
	t.Helper()
	classPath, err := buildJavaDriver()
	require.NoError(t, err)
	return append([]string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", "java/target/classes:" + string(classPath), "redistest.Locks",
		"--spring.data.redis.client-type=" + client,
	}, properties...)
}

// javaLibraries returns ShedLock with safeUpdate(true), over each client. Without Maven it returns nothing,
// and the tests in this file report the skip.
func javaLibraries(t *testing.T, address string) (libraries []lockLibrary) {
	t.Helper()
	if !hasMaven() {
		return nil
	}
	for _, client := range javaClients {
		args := javaArgs(t, client, "--spring.data.redis.url=redis://"+address)
		libraries = append(libraries, lockLibrary{"shedlock-safe/" + client, subprocessLibrary("java", args...)})
	}
	return libraries
}

// javaFixture has two competing holders of one lock, and a Redis client that observes it.
type javaFixture struct {
	first, second  driverConn
	name, redisKey string
	observer       *redis.Client
}

func newJavaFixture(t *testing.T, driverPort, library string, observer *redis.Client) javaFixture {
	t.Helper()
	name, prefix := library+":"+t.Name(), "job-lock:default:"
	if strings.HasPrefix(library, "registry") {
		prefix = "registry:"
	}
	return javaFixture{
		first: dialDriver(t, driverPort), second: dialDriver(t, driverPort),
		name: name, redisKey: prefix + name, observer: observer,
	}
}

// token returns the holder's fencing token, or zero if the lock is free.
func (f javaFixture) token(t *testing.T) int64 {
	t.Helper()
	token, err := f.observer.Do(t.Context(), "LOCKSTEP.TOKEN", f.redisKey).Int64()
	if err != nil {
		require.ErrorIs(t, err, redis.Nil)
	}
	return token
}

func (f javaFixture) ttl(t *testing.T) time.Duration {
	t.Helper()
	ttl, err := f.observer.PTTL(t.Context(), f.redisKey).Result()
	require.NoError(t, err)
	return ttl
}

// expireAndReacquire expires the first holder's lock, and returns the second holder's token.
func (f javaFixture) expireAndReacquire(t *testing.T) int64 {
	t.Helper()
	require.True(t, f.observer.PExpire(t.Context(), f.redisKey, time.Millisecond).Val())
	harness.Eventually(t, "expiry", func() bool { return f.token(t) == 0 })
	require.Equal(t, "yes", f.second.send("take", f.name, minuteMillis))
	return f.token(t)
}

// Each case checks a statement in the "Java and Spring" section of docs/guides/migrate-from-redis.md.
var javaCases = []struct {
	name      string
	libraries []string
	run       func(*testing.T, javaFixture)
}{
	{"excludes, extends and releases", []string{"registry", "shedlock", "shedlock-safe"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		token := f.token(t)
		require.Equal(t, "no", f.second.send("take", f.name, minuteMillis))
		require.Equal(t, "yes", f.first.send("extend", hourMillis))
		require.Greater(t, f.ttl(t), 2*time.Minute)
		require.Equal(t, token, f.token(t))
		require.Equal(t, "yes", f.first.send("free"))
		require.Equal(t, "yes", f.second.send("take", f.name, minuteMillis))
	}},
	{"lockAtLeastFor outlasts unlock", []string{"shedlock", "shedlock-safe"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, hourMillis, minuteMillis))
		require.Equal(t, "yes", f.first.send("free"))
		require.Equal(t, "no", f.second.send("take", f.name, minuteMillis))
		require.Less(t, f.ttl(t), 2*time.Minute)
	}},
	{"late unlock deletes the next lock", []string{"shedlock"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		f.expireAndReacquire(t)
		require.Equal(t, "yes", f.first.send("free"))
		require.Zero(t, f.token(t))
	}},
	{"late extend overwrites the next lock", []string{"shedlock"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		token := f.expireAndReacquire(t)
		require.Equal(t, "yes", f.first.send("extend", hourMillis))
		require.Greater(t, f.token(t), token)
	}},
	{"late unlock is ignored", []string{"shedlock-safe"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		token := f.expireAndReacquire(t)
		require.Equal(t, "yes", f.first.send("free"))
		require.Equal(t, token, f.token(t))
	}},
	{"late extend is rejected", []string{"shedlock-safe"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		token := f.expireAndReacquire(t)
		require.Equal(t, "no", f.first.send("extend", hourMillis))
		require.Equal(t, token, f.token(t))
	}},
	{"late renewal and unlock throw", []string{"registry"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		token := f.expireAndReacquire(t)
		require.Contains(t, f.first.send("extend", hourMillis), "Could not renew")
		require.Contains(t, f.first.send("free"), "ConcurrentModificationException")
		require.Equal(t, token, f.token(t))
	}},
	{"scheduler renews the lock", []string{"registry-renewing"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, 9000))
		token := f.token(t)
		for range 2 { // the first renewal starts immediately
			require.True(t, f.observer.Persist(t.Context(), f.redisKey).Val())
			harness.Eventually(t, "a renewal", func() bool { return f.ttl(t) > 0 })
		}
		require.Equal(t, token, f.token(t))
		require.Equal(t, "yes", f.first.send("free"))
	}},
	// This case must be last: a rejected subscription leaves an unread response on a pooled Jedis connection.
	{"unlock and waiting fail", []string{"registry-pubsub"}, func(t *testing.T, f javaFixture) {
		require.Equal(t, "yes", f.first.send("take", f.name, minuteMillis))
		require.Contains(t, f.first.send("free"), "PUB_SUB_LOCK with SPIN_LOCK")
		require.NotZero(t, f.token(t))
		require.Contains(t, f.second.send("take", f.name, minuteMillis, 100), "PUB_SUB_LOCK with SPIN_LOCK")
	}},
}

func TestJavaLibraries(t *testing.T) {
	if !hasMaven() {
		t.Skip("needs Maven")
	}
	_, access := startLockstepAsSentinels(t)
	observer := access.newGoRedisClient(t)
	host, redisPort, err := net.SplitHostPort(access.addresses[0])
	require.NoError(t, err)
	properties := []string{
		"--spring.data.redis.host=" + host, "--spring.data.redis.port=" + redisPort, "--spring.data.redis.password=" + access.password,
		"--spring.data.redis.ssl.bundle=lockstep", "--spring.ssl.bundle.pem.lockstep.truststore.certificate=file:" + access.caFile,
	}
	for _, client := range javaClients {
		port := startDriver(t, "java", javaArgs(t, client, properties...)...)
		for _, c := range javaCases {
			for _, library := range c.libraries {
				t.Run(client+"/"+library+"/"+c.name, func(t *testing.T) { c.run(t, newJavaFixture(t, port, library, observer)) })
			}
		}
	}
}

// An unlock waits in a frozen node's socket while the client fails over and acquires the lock again.
// RedisLockRegistry uses the same value for every acquisition, so the old unlock would still match.
func TestJavaRegistryKeepsLockDespiteDelayedUnlock(t *testing.T) {
	if !hasMaven() {
		t.Skip("needs Maven")
	}
	c := startLockstep(t)
	leaderIndex := c.leaderIndex()
	leader, follower := c.servers[leaderIndex], c.servers[(leaderIndex+1)%len(c.servers)]
	var backend atomic.Pointer[clusterServer]
	backend.Store(follower)
	b := startBalancer(t, func() []string { return []string{backend.Load().address} })
	port := startDriver(t, "java", javaArgs(t, "jedis", "--spring.data.redis.url=redis://"+b.address)...)
	f := newJavaFixture(t, port, "registry", newGoRedisClient(t, leader.address))
	// Older versions of Spring Integration unlock with a script, which the first unlock loads.
	require.Equal(t, "yes", f.first.send("take", f.name, hourMillis))
	require.Equal(t, "yes", f.first.send("free"))
	require.Equal(t, "yes", f.first.send("take", f.name, hourMillis))

	follower.process.Signal(t, syscall.SIGSTOP)
	require.Contains(t, f.first.send("free"), "timed out")
	backend.Store(leader)
	harness.Eventually(t, "the second acquisition", func() bool { return f.first.send("take", f.name, hourMillis) == "yes" })
	token := f.token(t)
	require.NotZero(t, token)

	follower.process.Signal(t, syscall.SIGCONT)
	resumed := newGoRedisClient(t, follower.address)
	harness.Eventually(t, "the follower to serve again", func() bool { return resumed.Set(t.Context(), "other", 1, 0).Err() == nil })
	require.Equal(t, token, f.token(t))
}

package transporttest

import (
	"strings"
	"testing"

	"lockstep/transport"
)

// Run runs the conformance tests. Each test gets a new Fixture with one open connection.
func Run(t *testing.T, factory FixtureFactory) {
	t.Helper()
	plain, faulty := FixtureSettings{}, FixtureSettings{InjectsFaults: true}
	for _, test := range []struct {
		name     string
		settings FixtureSettings
		run      func(t *testing.T, p *connectedFixture)
	}{
		{"peer identity", plain, testPeerIdentity},
		{"dial with no listener", faulty, testDialNoListener},
		{"dial with a canceled context", plain, testDialCanceledContext},
		{"dial to a bad address", plain, testDialBadAddress},
		{"dial by an untrusted peer is rejected", plain, testDialByUntrusted},
		{"dial to an untrusted peer is rejected", plain, testDialToUntrusted},
		{"dial to an unresponsive peer", faulty, testDialUnresponsivePeer},
		{"address in use", plain, testAddressInUse},
		{"accept ends with its context", plain, testAcceptCanceledContext},
		{"accept after close", plain, testAcceptAfterClose},
		{"listener close closes connections", plain, testListenerClose},
		{"close reason reaches the peer", plain, newCloseReasonTest("leaving for lunch", "leaving for lunch")},
		{"close reason is empty", plain, newCloseReasonTest("", "")},
		{"close reason is too long", plain, newCloseReasonTest(strings.Repeat("x", 100_000), strings.Repeat("x", transport.MaxCloseReasonSize))},
		{"close wakes every call", plain, testCloseUnblocksCalls},
		{"half-open connection is noticed", faulty, testHalfOpen},
		{"silence shorter than the idle timeout", faulty, testShortPartition},
		{"silence one way ends both sides", faulty, testOneWayPartition},
		{"silence one way, shorter than the idle timeout", faulty, testShortOneWayPartition},
		{"pause shorter than the idle timeout", faulty, testShortPause},
		{"pause longer than the idle timeout", faulty, testLongPause},

		{"bytes arrive in order", plain, testByteOrdering},
		{"both directions at once", plain, testFullDuplex},
		{"purposes", plain, testStreamPurposes},
		{"stream is seen once written", plain, testStreamVisibleAfterWrite},
		{"end of stream", plain, testEndOfStream},
		{"end of a stream without bytes", plain, testEmptyStream},
		{"read deadline", plain, testReadDeadline},
		{"write deadline", plain, testWriteDeadline},
		{"reset mid-frame", plain, testResetMidFrame},
		{"reset mid-frame with data in flight", plain, testResetWithDataInFlight},
		{"reset by the reader", plain, testResetByReader},
		{"reset wakes both sides", plain, testResetUnblocksCalls},
		{"reset of an unannounced stream", FixtureSettings{MaxStreams: 2}, testResetBeforeFirstWrite},
		{"parking", plain, testPark},
		{"huge and zero frames", plain, testHugeAndEmptyFrames},
		{"slow readers do not block other streams", plain, testSlowReaders},
		{"thousands of streams", plain, testThousandsOfStreams},
		{"streams from both sides at once", plain, testConcurrentOpen},
		{"stream limit", FixtureSettings{MaxStreams: smallStreamLimit}, testStreamLimit},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, newConnectedFixture(t, factory, test.settings)) })
	}
}

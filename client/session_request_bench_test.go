package client

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

// BenchmarkAcquireRelease measures the client-side cost of an acquire/release cycle, using an
// in-memory node with pre-encoded responses.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, sessions := range []int{1, 64} {
		b.Run(map[int]string{1: "1 session", 64: "64 sessions"}[sessions], func(b *testing.B) {
			c, err := newClient(b.Context(), clientapi.DefaultConfig("bench"), clientapi.Deps{
				Network: instantGrantNetwork{}, Clocks: unskewedClocks(), Rand: rand.New(rand.NewPCG(1, 2)),
			})
			if err != nil {
				b.Fatal(err)
			}
			defer c.Close()
			var locks []*Lock
			for range sessions {
				s, err := c.NewSession(b.Context(), WithTTL(24*time.Hour))
				if err != nil {
					b.Fatal(err)
				}
				locks = append(locks, s.Lock("/orders/eu/42"))
			}
			ctx := context.Background()
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for i, lock := range locks {
				wg.Go(func() {
					for range (b.N + i) / sessions {
						g, err := lock.Acquire(ctx)
						if err != nil {
							b.Error(err)
							return
						}
						if err := g.Release(ctx); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
		})
	}
}

// instantGrantNetwork has a single node that grants every request immediately.
type instantGrantNetwork struct{ transport.Network }

func (instantGrantNetwork) Dial(context.Context, string) (transport.Conn, error) {
	ctx, cancel := context.WithCancel(context.Background())
	return &instantGrantConn{ctx: ctx, cancel: cancel}, nil
}

type instantGrantConn struct {
	transport.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

func (*instantGrantConn) Peer() transport.Peer { return transport.Peer{} }

func (c *instantGrantConn) Close(string) error { c.cancel(); return nil }

func (c *instantGrantConn) OpenStream(_ context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	in, out := io.Pipe()
	s := &instantGrantStream{conn: c, purpose: purpose, in: in, out: transport.NewFrameWriter(out, 1<<24)}
	context.AfterFunc(c.ctx, func() { in.CloseWithError(transport.ErrClosed) })
	return s, nil
}

type instantGrantStream struct {
	transport.Stream
	conn        *instantGrantConn
	purpose     transport.StreamPurpose
	in          *io.PipeReader
	out         *transport.FrameWriter
	sentWelcome bool
	request     lockstepv1.ClientFrame
	index       uint64
}

func (s *instantGrantStream) Read(p []byte) (int, error) { return s.in.Read(p) }
func (s *instantGrantStream) Reset()                     { s.in.CloseWithError(transport.ErrStreamReset) }

// Write expects whole frames, as the frame writer produces them.
func (s *instantGrantStream) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := int(rest[0])<<24 | int(rest[1])<<16 | int(rest[2])<<8 | int(rest[3])
		frame := rest[4 : 4+n]
		rest = rest[4+n:]
		if !s.sentWelcome {
			s.sentWelcome = true
			_ = s.out.TryEnqueueMessage(&lockstepv1.Welcome{Version: ProtocolVersion, Cluster: "bench", Epoch: 1, Node: "n1"})
			continue
		}
		if s.purpose == transport.PurposeOps {
			panicOnError(proto.Unmarshal(frame, &s.request))
			_ = s.out.TryEnqueueMessage(s.respond())
		}
	}
	return len(p), nil
}

func (s *instantGrantStream) respond() *lockstepv1.NodeFrame {
	s.index++
	f := &lockstepv1.NodeFrame{Id: s.request.GetId()}
	at := &lockstepv1.Position{Index: s.index, Ordinal: 1}
	switch r := s.request.GetBody().(type) {
	case *lockstepv1.ClientFrame_OpenSession:
		f.Body = &lockstepv1.NodeFrame_SessionOpened{SessionOpened: &lockstepv1.SessionOpened{
			Session: s.index, TtlNs: r.OpenSession.GetTtlNs(), GraceNs: r.OpenSession.GetGraceNs(), Position: at,
		}}
	case *lockstepv1.ClientFrame_Acquire:
		f.Session, f.Sequence = r.Acquire.GetHeader().GetSession(), r.Acquire.GetHeader().GetSequence()
		f.Body = &lockstepv1.NodeFrame_Granted{Granted: &lockstepv1.Granted{Position: at, Grant: &lockstepv1.Grant{
			Path: r.Acquire.GetPath(), Session: r.Acquire.GetHeader().GetSession(), Owner: r.Acquire.GetOwner(),
			Mode: r.Acquire.GetMode(), Token: s.index, Floor: s.index - 1, HoldCount: 1, GrantedPosition: at,
		}}}
	case *lockstepv1.ClientFrame_Release:
		f.Session, f.Sequence = r.Release.GetHeader().GetSession(), r.Release.GetHeader().GetSequence()
		f.Body = &lockstepv1.NodeFrame_Released{Released: &lockstepv1.Released{Position: at}}
	}
	return f
}

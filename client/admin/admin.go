package admin

import (
	"context"
	"fmt"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// Client performs administrative operations. It is safe for concurrent use, cheap to create, and does
// not need to be closed.
//
// In a federation, Revoke, Break, FreeOrphan, History and ListOrphans are routed to the cluster that owns
// the path. All other requests, including requests for "/" or a spread namespace, go to the home
// cluster. Use [client.Client.Clusters] to reach the other clusters.
type Client struct{ backend clientAPI }

// New returns a Client that uses the connections and the default session of c. If c is a
// [client.Cluster], all requests go to that cluster.
func New(c client.Target) *Client { return &Client{clientapi.Of(c)} }

// InSession returns a Client that uses s instead of the default session to revoke grants and to change
// rules and permissions.
func InSession(s *client.Session) *Client { return &Client{clientapi.Of(s)} }

// clientAPI is the part of the internal client API that this package uses. The op and path arguments
// appear in error messages.
type clientAPI interface {
	// Read calls build with the consistency and page size from opts, and sends the resulting request.
	Read(
		ctx context.Context, op, path string, opts []client.ReadOption, build clientapi.ReadRequestBuilder,
	) (*lockstepv1.NodeFrame, error)
	// Send sends an idempotent request without a session. Set changes if the request modifies state, so
	// that errors report whether it may have taken effect.
	Send(ctx context.Context, op string, changes bool, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error)
	// SendRouted is like Send, but routes the request by path. NewNonce returns a random ID for such a request.
	SendRouted(ctx context.Context, op, path string, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error)
	NewNonce() string
	// Write sends a request in the session, which ensures that it takes effect at most once. If withdraw is true,
	// the request is canceled when the caller stops waiting, so that it cannot overwrite a later write.
	Write(
		ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
	) (*lockstepv1.NodeFrame, error)
	// WriteRouted is like Write, but routes the request by path unless an explicit session is used.
	WriteRouted(
		ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
	) (*lockstepv1.NodeFrame, error)
	// ListRules routes the request by path, if there is one.
	ListRules(ctx context.Context, path string, opts ...client.ReadOption) *client.List[*lockstepv1.Rules]
	// ClearValue clears a lock's value. It chooses a session in the same way as WriteRouted.
	ClearValue(ctx context.Context, path string) error
	// OwningCluster returns the cluster that owns a prefix. For "/" and a spread namespace, that is
	// the home cluster.
	OwningCluster(ctx context.Context, prefix string) (*client.Cluster, error)

	// InitCluster, Status, Backup and DiagnosticReport use dedicated connections.
	InitCluster(ctx context.Context) error
	Status(ctx context.Context, endpoint string) (*lockstepv1.Status, error)
	Backup(ctx context.Context, w io.Writer) error
	DiagnosticReport(ctx context.Context, endpoint string, w io.Writer) error

	// CheckString returns an error if s cannot be sent. name describes s in the error message.
	CheckString(op, name, s string) error
	// ReadInfo and LockInfo convert protobuf messages.
	ReadInfo(m *lockstepv1.ReadInfo) client.ReadInfo
	LockInfo(m *lockstepv1.Lock) client.LockInfo
	// Agent, Host and Now return the client's name, hostname and wall-clock time.
	Agent() string
	Host() string
	Now() time.Time
}

// expectResponse returns the response body, or an error if the request failed or the response has the wrong type.
func expectResponse[T any](op string, body *T, err error) (*T, error) {
	if err == nil && body == nil {
		err = &client.Error{
			Op: op, Err: client.ErrInvalid, Reason: client.ReasonIncompatibleVersion, Detail: fmt.Sprintf("the response is not a %T", body),
		}
	}
	return body, err
}

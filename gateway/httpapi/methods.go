package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxReflectionBytes limits the total size of the requests on one server reflection stream. The
// responses are much larger.
const maxReflectionBytes = 4 << 10

func allServiceMethods() (all []protoreflect.MethodDescriptor) {
	for _, file := range []protoreflect.FileDescriptor{
		lockstepv1.File_lockstep_v1_lease_proto, lockstepv1.File_lockstep_v1_ratelimit_proto,
		lockstepv1.File_lockstep_v1_run_proto, lockstepv1.File_lockstep_v1_client_proto,
	} {
		for i := range file.Services().Len() {
			for j := range file.Services().Get(i).Methods().Len() {
				all = append(all, file.Services().Get(i).Methods().Get(j))
			}
		}
	}
	return all
}

func methodURLPath(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}

// buildRoutes derives the routes from the protobuf services, so a new method needs no code in this package.
func buildRoutes() map[string]route {
	all := map[string]route{}
	var services []string
	for _, m := range allServiceMethods() {
		all[methodURLPath(m)] = newMethodRoute(m)
		if m.Index() == 0 {
			services = append(services, string(m.Parent().FullName()))
		}
	}
	reflector := grpcreflect.NewStaticReflector(services...)
	options := connect.WithHandlerOptions(withReadLimit(maxReflectionBytes), connect.WithInterceptors(reflectionThrottle{}))
	path, handler := grpcreflect.NewHandlerV1(reflector, options)
	all[path+"ServerReflectionInfo"] = newReflectionRoute(handler)
	path, handler = grpcreflect.NewHandlerV1Alpha(reflector, options)
	all[path+"ServerReflectionInfo"] = newReflectionRoute(handler)
	return all
}

func newReflectionRoute(handler http.Handler) route {
	return route{Handler: handler, maxBodyBytes: maxReflectionBytes, isServerStream: true, isClientStream: true, servesSchema: true}
}

// withReadLimit limits the size of a message. It also disables compression, so that a small request
// cannot expand into a large one.
func withReadLimit(maxBytes int) connect.HandlerOption {
	return connect.WithHandlerOptions(connect.WithReadMaxBytes(maxBytes), connect.WithCompression("gzip", nil, nil))
}

func newMethodRoute(m protoreflect.MethodDescriptor) route {
	rt := route{maxBodyBytes: maxBodyBytes, isServerStream: m.IsStreamingServer(), isSessionFollow: m.Name() == "Follow"}
	requests, responses := findMessageType(m.Input()), findMessageType(m.Output())
	rt.clientFrameField = newClientFrame(requests.New().Interface()).BodyName()
	switch m.Name() {
	case "SetACL", "SetClusters", "SetRoutes", "ActivateCluster", "CopyValues":
		rt.maxBodyBytes = maxAdminBodyBytes
	case "Watch":
		rt.maxBodyBytes = maxWatchBodyBytes
	}
	options := connect.WithHandlerOptions(withReadLimit(int(rt.maxBodyBytes)),
		connect.WithCodec(connectCodec("proto")), connect.WithCodec(connectCodec("json")), connect.WithCodec(connectCodec("json; charset=utf-8")))
	if m.Name() != "Backup" { // backups are already compressed
		options = connect.WithHandlerOptions(options, withGzipResponses())
	}
	if rt.isServerStream {
		stream := func(ctx context.Context, in *rawRequest, out *connect.ServerStream[responseMessage]) error {
			c, request := callFromContext(ctx), requests.New().Interface()
			if err := c.decodeRequest(in, request, rt.maxBodyBytes); err != nil {
				return toConnectError(err)
			}
			return toConnectError(c.serveStream(ctx, request, func(m proto.Message) error { return out.Send(c.wrapResponse(m)) }))
		}
		rt.Handler = connect.NewServerStreamHandlerSimple(methodURLPath(m), stream, options)
		return rt
	}
	unary := func(ctx context.Context, in *rawRequest) (*responseMessage, error) {
		c, request := callFromContext(ctx), requests.New().Interface()
		if err := c.decodeRequest(in, request, rt.maxBodyBytes); err != nil {
			return nil, toConnectError(err)
		}
		response, err := c.serveUnary(ctx, request, responses)
		return c.wrapResponse(response), toConnectError(err)
	}
	rt.Handler = connect.NewUnaryHandlerSimple(methodURLPath(m), unary, options)
	return rt
}

func findMessageType(m protoreflect.MessageDescriptor) protoreflect.MessageType {
	found, _ := protoregistry.GlobalTypes.FindMessageByName(m.FullName()) // package lockstepv1 has registered it
	return found
}

// serveUnary executes a unary method. Except for the methods listed here, a request is the body of
// a ClientFrame, and a response has the same field numbers as NodeFrame.
func (c *apiCall) serveUnary(ctx context.Context, request proto.Message, responses protoreflect.MessageType) (proto.Message, error) {
	switch m := request.(type) {
	case *lockstepv1.LeaseServiceAcquireRequest:
		return c.acquireLease(ctx, m)
	case *lockstepv1.LeaseServiceAdoptRequest:
		return c.adoptLease(ctx, m)
	case *lockstepv1.LeaseServiceExtendRequest:
		return c.extendLease(ctx, m)
	case *lockstepv1.LeaseServiceReleaseRequest:
		return c.releaseLease(ctx, m)
	case *lockstepv1.RateLimitServiceTakeRequest:
		return c.takeRateLimitPermits(ctx, m)
	case *lockstepv1.ResetLimiter:
		return c.resetRateLimiter(ctx, m)
	case *lockstepv1.StartRun:
		return c.startJobRun(ctx, m)
	case *lockstepv1.DeleteRun:
		return c.deleteJobRun(ctx, m)
	case *lockstepv1.ChangeMember:
		return c.changeMember(ctx, m)
	case *lockstepv1.PingRequest:
		return &lockstepv1.PingResponse{Payload: m.GetPayload()}, nil
	case *lockstepv1.GetRun:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetRunInfo(), err
	case *lockstepv1.FinishRun:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetRunFinished(), err
	case *lockstepv1.ListRuns:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetRunList(), err
	}
	if err := c.parseSessionHeaders(request); err != nil {
		return nil, err
	}
	answer, err := c.send(ctx, newClientFrame(request))
	if err != nil {
		return nil, err
	}
	c.setSessionHeader(request, answer)
	response := responses.New()
	answer.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if same := response.Descriptor().Fields().ByNumber(f.Number()); same != nil {
			response.Set(same, value)
		}
		return true
	})
	return response.Interface(), nil
}

func newClientFrame(request proto.Message) *lockstepv1.ClientFrame {
	f, body := new(lockstepv1.ClientFrame), request.ProtoReflect()
	fields := f.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == body.Descriptor() {
			f.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOfMessage(body))
		}
	}
	return f
}

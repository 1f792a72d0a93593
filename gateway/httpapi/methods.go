package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/grpcreflect/v2"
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
	reflection := connect.NewServer(convertErrors, throttleReflection)
	grpcreflect.Register(reflection, grpcreflect.WithNamer(grpcreflect.NamerFunc(func() []string { return services })))
	// Compression is disabled, so that a small request cannot expand into a large one.
	handlers := mountHandlers(reflection, connecthttp.WithReadMaxBytes(maxReflectionBytes), connecthttp.WithCompressors())
	for spec := range reflection.Specs() {
		all[spec.Procedure] = route{
			Handler: handlers[spec.Procedure], maxBodyBytes: maxReflectionBytes, isServerStream: true, isClientStream: true, servesSchema: true,
		}
	}
	return all
}

// handlersByPath is a connecthttp.ServeMux that only collects handlers, because findRoute does the routing.
type handlersByPath map[string]http.Handler

func (h handlersByPath) Handle(path string, handler http.Handler) { h[path] = handler }

func mountHandlers(server *connect.Server, options ...connecthttp.Option) handlersByPath {
	handlers := handlersByPath{}
	connecthttp.Mount(handlers, server, options...)
	return handlers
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
	compression := connecthttp.WithCompressors(responseCompressor)
	if m.Name() == "Backup" { // backups are already compressed
		compression = connecthttp.WithCompressors()
	}
	spec := connect.Spec{Procedure: methodURLPath(m), StreamType: connect.StreamTypeUnary}
	if rt.isServerStream {
		spec.StreamType = connect.StreamTypeServer
	}
	server := connect.NewServer(convertErrors)
	server.Register(connect.Method{Spec: spec, Handler: newMethodHandler(requests, responses, rt.maxBodyBytes)})
	rt.Handler = mountHandlers(server, compression, connecthttp.WithCompressMinBytes(minCompressBytes),
		connecthttp.WithReadMaxBytes(int(rt.maxBodyBytes)), connecthttp.WithCodecs(connectCodec("proto"), connectCodec("json")))[spec.Procedure]
	return rt
}

func newMethodHandler(requests, responses protoreflect.MessageType, maxBytes int64) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) error {
		var raw rawRequest
		if err := stream.Receive(&raw); err != nil {
			return err
		}
		c, request := callFromContext(ctx), requests.New().Interface()
		if err := c.decodeRequest(&raw, request, maxBytes); err != nil {
			return err
		}
		send := func(m proto.Message) error {
			c.chargeForCompression(m)
			return stream.Send(m)
		}
		if spec.StreamType == connect.StreamTypeServer {
			return c.serveStream(ctx, request, send)
		}
		response, err := c.serveUnary(ctx, request, responses)
		if err != nil {
			return err
		}
		return send(response)
	}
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
	case *lockstepv1.ListJobs:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetJobList(), err
	case *lockstepv1.SearchRuns:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetRunMatches(), err
	case *lockstepv1.ListLimiters:
		response, err := c.send(ctx, newClientFrame(m))
		return response.GetLimiterList(), err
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

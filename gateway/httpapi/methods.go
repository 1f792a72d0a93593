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

// maxReflection limits the total size of the requests on one server reflection stream. The responses are much larger.
const maxReflection = 4 << 10

// methods returns the methods of all services.
func methods() (all []protoreflect.MethodDescriptor) {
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

func pathOf(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}

// routes derives the routes from the protobuf services, so a new method needs no code in this package.
func routes() map[string]route {
	all := map[string]route{}
	var services []string
	for _, m := range methods() {
		all[pathOf(m)] = routeOf(m)
		if m.Index() == 0 {
			services = append(services, string(m.Parent().FullName()))
		}
	}
	reflector := grpcreflect.NewStaticReflector(services...)
	options := connect.WithHandlerOptions(readLimit(maxReflection), connect.WithInterceptors(reflectionThrottle{}))
	path, handler := grpcreflect.NewHandlerV1(reflector, options)
	all[path+"ServerReflectionInfo"] = reflectionRoute(handler)
	path, handler = grpcreflect.NewHandlerV1Alpha(reflector, options)
	all[path+"ServerReflectionInfo"] = reflectionRoute(handler)
	return all
}

func reflectionRoute(handler http.Handler) route {
	return route{Handler: handler, maxBytes: maxReflection, serverStreams: true, clientStreams: true, describes: true}
}

// readLimit limits the size of a message. It also disables compression, so that a small request cannot expand into a large one.
func readLimit(maxBytes int) connect.HandlerOption {
	return connect.WithHandlerOptions(connect.WithReadMaxBytes(maxBytes), connect.WithCompression("gzip", nil, nil))
}

func routeOf(m protoreflect.MethodDescriptor) route {
	to := route{maxBytes: maxBody, serverStreams: m.IsStreamingServer(), follows: m.Name() == "Follow"}
	requests, responses := typeOf(m.Input()), typeOf(m.Output())
	to.request = frameOf(requests.New().Interface()).BodyName()
	switch m.Name() {
	case "SetACL", "SetClusters", "SetRoutes", "ActivateCluster", "CopyValues":
		to.maxBytes = maxOperatorBody
	case "Watch":
		to.maxBytes = maxWatchBody
	}
	options := connect.WithHandlerOptions(readLimit(int(to.maxBytes)),
		connect.WithCodec(codec("proto")), connect.WithCodec(codec("json")), connect.WithCodec(codec("json; charset=utf-8")))
	if m.Name() != "Backup" { // backups are already compressed
		options = connect.WithHandlerOptions(options, compression())
	}
	if to.serverStreams {
		stream := func(ctx context.Context, in *input, out *connect.ServerStream[output]) error {
			c, request := callOf(ctx), requests.New().Interface()
			if err := c.decode(in, request, to.maxBytes); err != nil {
				return toConnectError(err)
			}
			return toConnectError(c.stream(ctx, request, func(m proto.Message) error { return out.Send(c.output(m)) }))
		}
		to.Handler = connect.NewServerStreamHandlerSimple(pathOf(m), stream, options)
		return to
	}
	unary := func(ctx context.Context, in *input) (*output, error) {
		c, request := callOf(ctx), requests.New().Interface()
		if err := c.decode(in, request, to.maxBytes); err != nil {
			return nil, toConnectError(err)
		}
		response, err := c.respond(ctx, request, responses)
		return c.output(response), toConnectError(err)
	}
	to.Handler = connect.NewUnaryHandlerSimple(pathOf(m), unary, options)
	return to
}

func typeOf(m protoreflect.MessageDescriptor) protoreflect.MessageType {
	found, _ := protoregistry.GlobalTypes.FindMessageByName(m.FullName()) // package lockstepv1 has registered it
	return found
}

// respond executes a unary method. Except for the methods listed here, a request is the body of a ClientFrame, and a response
// has the same field numbers as NodeFrame.
func (c *call) respond(ctx context.Context, request proto.Message, responses protoreflect.MessageType) (proto.Message, error) {
	switch m := request.(type) {
	case *lockstepv1.LeaseServiceAcquireRequest:
		return c.acquire(ctx, m)
	case *lockstepv1.LeaseServiceAdoptRequest:
		return c.adopt(ctx, m)
	case *lockstepv1.LeaseServiceExtendRequest:
		return c.extend(ctx, m)
	case *lockstepv1.LeaseServiceReleaseRequest:
		return c.release(ctx, m)
	case *lockstepv1.RateLimitServiceTakeRequest:
		return c.take(ctx, m)
	case *lockstepv1.ResetLimiter:
		return c.reset(ctx, m)
	case *lockstepv1.StartRun:
		return c.startRun(ctx, m)
	case *lockstepv1.DeleteRun:
		return c.deleteRun(ctx, m)
	case *lockstepv1.ChangeMember:
		return c.changeMember(ctx, m)
	case *lockstepv1.PingRequest:
		return &lockstepv1.PingResponse{Payload: m.GetPayload()}, nil
	case *lockstepv1.GetRun:
		response, err := c.ask(ctx, frameOf(m))
		return response.GetRunInfo(), err
	case *lockstepv1.FinishRun:
		response, err := c.ask(ctx, frameOf(m))
		return response.GetRunFinished(), err
	case *lockstepv1.ListRuns:
		response, err := c.ask(ctx, frameOf(m))
		return response.GetRunList(), err
	}
	if err := c.parseSessions(request); err != nil {
		return nil, err
	}
	answer, err := c.ask(ctx, frameOf(request))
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

// frameOf wraps a request in a ClientFrame.
func frameOf(request proto.Message) *lockstepv1.ClientFrame {
	f, body := new(lockstepv1.ClientFrame), request.ProtoReflect()
	fields := f.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == body.Descriptor() {
			f.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOfMessage(body))
		}
	}
	return f
}

package httpapi

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxReflection bounds the bytes of all questions on one stream of server reflection. Their answers are much larger.
const maxReflection = 4 << 10

// methods returns the methods of all services.
func methods() (all []protoreflect.MethodDescriptor) {
	for _, file := range []protoreflect.FileDescriptor{lockstepv1.File_lockstep_v1_lease_proto, lockstepv1.File_lockstep_v1_client_proto} {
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

// routes follow from the definitions. So a new request needs no code in this package.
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
	path, handler := grpcreflect.NewHandlerV1(reflector, bounded(maxReflection))
	all[path+"ServerReflectionInfo"] = route{Handler: handler, most: maxReflection, streams: true, talks: true}
	path, handler = grpcreflect.NewHandlerV1Alpha(reflector, bounded(maxReflection))
	all[path+"ServerReflectionInfo"] = route{Handler: handler, most: maxReflection, streams: true, talks: true}
	return all
}

// bounded also turns compression off, so that a caller pays for each byte that the node reads.
func bounded(most int) connect.HandlerOption {
	return connect.WithHandlerOptions(connect.WithReadMaxBytes(most), connect.WithCompression("gzip", nil, nil))
}

func routeOf(m protoreflect.MethodDescriptor) route {
	to, requests, responses := route{most: maxBody, streams: m.IsStreamingServer()}, typeOf(m.Input()), typeOf(m.Output())
	if m.Name() == "SetACL" {
		to.most = maxList
	}
	options := connect.WithHandlerOptions(bounded(int(to.most)),
		connect.WithCodec(codec("proto")), connect.WithCodec(codec("json")), connect.WithCodec(codec("json; charset=utf-8")))
	if to.streams {
		stream := func(ctx context.Context, in *input, out *connect.ServerStream[output]) error {
			c, request := callOf(ctx), requests.New().Interface()
			if err := in.decode(request); err != nil {
				return typed(err)
			}
			return typed(c.stream(ctx, request, func(m proto.Message) error { return out.Send(&output{m}) }))
		}
		to.Handler = connect.NewServerStreamHandlerSimple(pathOf(m), stream, options)
		return to
	}
	unary := func(ctx context.Context, in *input) (*output, error) {
		request := requests.New().Interface()
		if err := in.decode(request); err != nil {
			return nil, typed(err)
		}
		response, err := callOf(ctx).answer(ctx, request, responses)
		return &output{response}, typed(err)
	}
	to.Handler = connect.NewUnaryHandlerSimple(pathOf(m), unary, options)
	return to
}

func typeOf(m protoreflect.MessageDescriptor) protoreflect.MessageType {
	found, _ := protoregistry.GlobalTypes.FindMessageByName(m.FullName()) // package lockstepv1 has registered it
	return found
}

func (c *call) answer(ctx context.Context, request proto.Message, responses protoreflect.MessageType) (proto.Message, error) {
	switch m := request.(type) {
	case *lockstepv1.LeaseServiceAcquireRequest:
		return c.acquire(ctx, m)
	case *lockstepv1.LeaseServiceExtendRequest:
		return c.extend(ctx, m)
	case *lockstepv1.LeaseServiceReleaseRequest:
		return c.release(ctx, m)
	}
	if err := c.nameSessions(request); err != nil {
		return nil, err
	}
	answer, err := c.ask(ctx, frameOf(request))
	if err != nil {
		return nil, err
	}
	c.tellSession(request, answer)
	response := responses.New()
	answer.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if same := response.Descriptor().Fields().ByNumber(f.Number()); same != nil {
			response.Set(same, value)
		}
		return true
	})
	return response.Interface(), nil
}

// frameOf returns the frame whose body is a request.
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

package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connectproto"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/gateway/apierror"
	"lockstep/nodes/serve"
)

const (
	errorReasonHeader = apierror.ReasonHeader
	// movedAddressesHeader lists the nodes of the cluster to which a path has moved.
	movedAddressesHeader = "Lockstep-Addresses"
)

// rejectionReason returns the rejection reason, or 0 if err is not a rejection.
func rejectionReason(err error) lockstepv1.Reason {
	if rejected, ok := errors.AsType[*serve.RejectionError](err); ok {
		return rejected.Rejection.GetReason()
	}
	return 0
}

// problemCodeOf returns the problem code, or 0 if err is not a problem.
func problemCodeOf(err error) lockstepv1.Code { return serve.ProblemOf(err).GetCode() }

func newProblemError(code lockstepv1.Code, detail string) error {
	return &serve.ProblemError{Problem: &lockstepv1.Problem{Code: code, Detail: detail}}
}

func invalidf(format string, args ...any) error {
	return newProblemError(lockstepv1.Code_CODE_INVALID, fmt.Sprintf(format, args...))
}

func unauthenticatedError(message string) error {
	err := connectErrorf(connect.CodeUnauthenticated, "unauthenticated", "%s", message)
	err.Metadata.Set("WWW-Authenticate", `Basic realm="Lockstep"`)
	return err
}

func connectErrorf(code connect.Code, reason, format string, args ...any) *apierror.Error {
	return apierror.New(code, reason, fmt.Sprintf(format, args...))
}

// statusCodesByReason maps reasons to status codes. Unlisted reasons map to FailedPrecondition.
var statusCodesByReason = func() map[string]connect.Code {
	all := map[string]connect.Code{}
	for code, reasons := range map[connect.Code]string{
		connect.CodeInvalidArgument:  "invalid secret_reused sequence_reused sequence_too_high cross_shard spread_root",
		connect.CodePermissionDenied: "forbidden wrong_credential not_permitted not_bound",
		connect.CodeNotFound:         "lease_ended lease_unknown not_holder no_grant session_unknown session_expired run_unknown",
		connect.CodeAborted: "held adopted timed_out version_mismatch revoked cancelled " +
			"deadlock wait_die upgrade_conflict already_run run_active",
		connect.CodeResourceExhausted: "quota resource_exhausted",
		connect.CodeUnavailable:       "no_leader no_quorum unknown_outcome busy too_stale stopping not_joined incompatible_version moving",
	} {
		for reason := range strings.FieldsSeq(reasons) {
			all[reason] = code
		}
	}
	return all
}()

// problemReasonOverrides disambiguates problem codes that have the same name as a rejection reason.
var problemReasonOverrides = map[string]string{"resource_exhausted": "busy"}

// toAPIError converts a non-nil error into the error that the client receives.
func toAPIError(err error) *apierror.Error {
	if converted, ok := errors.AsType[*apierror.Error](err); ok {
		return converted
	}
	if status, ok := errors.AsType[*connect.Error](err); ok { // package connect failed to receive or send a message
		return &apierror.Error{Status: status, Metadata: http.Header{}}
	}
	if rejected, ok := errors.AsType[*serve.RejectionError](err); ok {
		return newErrorWithDetail(enumToReasonName(rejected.Rejection.GetReason()), rejected.Rejection)
	}
	if failed, ok := errors.AsType[*serve.ProblemError](err); ok {
		word := enumToReasonName(failed.Problem.GetCode())
		return newErrorWithDetail(cmp.Or(problemReasonOverrides[word], word), failed.Problem)
	}
	code := connect.CodeUnavailable
	if errors.Is(err, context.DeadlineExceeded) {
		code = connect.CodeDeadlineExceeded
	}
	return connectErrorf(code, "unknown_outcome", "request interrupted: retry on any node (%v)", err)
}

// enumToReasonName turns REASON_NOT_HOLDER into not_holder.
func enumToReasonName(value fmt.Stringer) string {
	_, word, _ := strings.Cut(strings.ToLower(value.String()), "_")
	return word
}

// errorDetail is a Rejection or a Problem.
type errorDetail interface {
	proto.Message
	GetDetail() string
	GetRetryAfterNs() int64
}

// newErrorWithDetail returns an error that carries a rejection or a problem as its detail.
func newErrorWithDetail(reason string, cause errorDetail) *apierror.Error {
	err := connectErrorf(cmp.Or(statusCodesByReason[reason], connect.CodeFailedPrecondition), reason, "%s", cause.GetDetail())
	if detail, detailErr := connectproto.NewErrorDetail(cause); detailErr == nil {
		err.Status = err.Status.WithDetail(detail)
	}
	if wait := time.Duration(cause.GetRetryAfterNs()); wait > 0 {
		err.Metadata.Set("Retry-After", strconv.Itoa(int((wait+time.Second-1)/time.Second)))
	}
	if rejection, ok := cause.(*lockstepv1.Rejection); ok && len(rejection.GetAddresses()) > 0 {
		err.Metadata.Set(movedAddressesHeader, strings.Join(rejection.GetAddresses(), ","))
	}
	return err
}

// convertErrors is a connect.ServerInterceptor that applies toAPIError and sends the metadata.
func convertErrors(next connect.ServerFunc) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) error {
		err := next(ctx, spec, stream)
		if err == nil {
			return nil
		}
		failed := toAPIError(err)
		failed.AttachMetadata(ctx)
		return failed
	}
}

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	failed := toAPIError(err)
	if failed.Status.Code() == connect.CodeUnauthenticated && isSameOrigin(r) {
		failed.Metadata.Set("WWW-Authenticate", `Bearer realm="Lockstep"`) // a Basic challenge would open the browser's login dialog
	}
	failed.Respond(w, r)
}

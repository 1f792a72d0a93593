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

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
)

const (
	// headerReason is the response header that names the reason for an error.
	headerReason = "Lockstep-Reason"
	// headerAddresses lists the nodes of the cluster to which a path has moved.
	headerAddresses = "Lockstep-Addresses"
)

// reasonOf returns the rejection reason, or 0 if err is not a rejection.
func reasonOf(err error) lockstepv1.Reason {
	if rejected, is := errors.AsType[*serve.RejectionError](err); is {
		return rejected.Rejection.GetReason()
	}
	return 0
}

// codeOf returns the problem code, or 0 if err is not a problem.
func codeOf(err error) lockstepv1.Code { return serve.ProblemOf(err).GetCode() }

func problem(code lockstepv1.Code, detail string) error {
	return &serve.ProblemError{Problem: &lockstepv1.Problem{Code: code, Detail: detail}}
}

func invalid(format string, args ...any) error {
	return problem(lockstepv1.Code_CODE_INVALID, fmt.Sprintf(format, args...))
}

func unauthenticated(why string) error {
	err := failure(connect.CodeUnauthenticated, "unauthenticated", "%s", why)
	err.Meta().Set("WWW-Authenticate", `Basic realm="Lockstep"`)
	return err
}

func failure(code connect.Code, reason, format string, args ...any) *connect.Error {
	err := connect.NewError(code, errors.New(strings.ToValidUTF8(fmt.Sprintf(format, args...), "?")))
	err.Meta().Set(headerReason, reason)
	return err
}

// codes maps reasons to status codes. Unlisted reasons map to FailedPrecondition.
var codes = func() map[string]connect.Code {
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

// renamed disambiguates problem codes that have the same name as a rejection reason.
var renamed = map[string]string{"resource_exhausted": "busy"}

// toConnectError converts err into the error that the client receives. It returns nil for nil.
func toConnectError(err error) error {
	if _, is := errors.AsType[*connect.Error](err); is || err == nil {
		return err
	}
	if rejected, is := errors.AsType[*serve.RejectionError](err); is {
		return detailed(reasonName(rejected.Rejection.GetReason()), rejected.Rejection)
	}
	if failed, is := errors.AsType[*serve.ProblemError](err); is {
		word := reasonName(failed.Problem.GetCode())
		return detailed(cmp.Or(renamed[word], word), failed.Problem)
	}
	code := connect.CodeUnavailable
	if errors.Is(err, context.DeadlineExceeded) {
		code = connect.CodeDeadlineExceeded
	}
	return failure(code, "unknown_outcome", "request interrupted: retry on any node (%v)", err)
}

// reasonName turns REASON_NOT_HOLDER into not_holder.
func reasonName(value fmt.Stringer) string {
	_, word, _ := strings.Cut(strings.ToLower(value.String()), "_")
	return word
}

// cause is a Rejection or a Problem.
type cause interface {
	proto.Message
	GetDetail() string
	GetRetryAfterNs() int64
}

// detailed returns an error that carries a rejection or a problem as its detail.
func detailed(reason string, of cause) error {
	err := failure(cmp.Or(codes[reason], connect.CodeFailedPrecondition), reason, "%s", of.GetDetail())
	if detail, detailErr := connect.NewErrorDetail(of); detailErr == nil {
		err.AddDetail(detail)
	}
	if wait := time.Duration(of.GetRetryAfterNs()); wait > 0 {
		err.Meta().Set("Retry-After", strconv.Itoa(int((wait+time.Second-1)/time.Second)))
	}
	if rejection, is := of.(*lockstepv1.Rejection); is && len(rejection.GetAddresses()) > 0 {
		err.Meta().Set(headerAddresses, strings.Join(rejection.GetAddresses(), ","))
	}
	return err
}

var errorWriter = connect.NewErrorWriter()

// writeError writes an error response using the request's protocol.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	if failed, is := errors.AsType[*connect.Error](err); is && failed.Code() == connect.CodeUnauthenticated && fromOwnUI(r) {
		failed.Meta().Set("WWW-Authenticate", `Bearer realm="Lockstep"`) // a Basic challenge would open the browser's login dialog
	}
	_ = errorWriter.Write(w, r, toConnectError(err)) // fails only if the client is gone
}

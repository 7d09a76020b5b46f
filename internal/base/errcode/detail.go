package errcode

import (
	"errors"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

const (
	domain     = "conclave"
	messageKey = "message"
	// maxMessage keeps the detail, which travels in a header, within the limits of clients and proxies.
	maxMessage = 1024
)

// New returns a gRPC error with a code in its detail.
func New(code problem.Code, grpcCode codes.Code, text string) error {
	return Status(grpcCode, code.Mark(errors.New(text)))
}

// Status returns a gRPC error with the text of err. It has a detail if err wraps a problem.Fixed.
func Status(grpcCode codes.Code, err error) error {
	st := status.New(grpcCode, err.Error())
	fixed, ok := errors.AsType[*problem.Fixed](err)
	if !ok {
		return st.Err()
	}

	// ErrorInfo requires a reason in UPPER_SNAKE_CASE.
	info := &errdetails.ErrorInfo{Domain: domain, Reason: strings.ToUpper(strings.ReplaceAll(string(fixed.Code), "-", "_"))}
	if fixed.Message != "" && len(fixed.Message) <= maxMessage {
		info.Metadata = map[string]string{messageKey: strings.ToValidUTF8(fixed.Message, "\uFFFD")}
	}
	detailed, err := st.WithDetails(info)
	if err != nil {
		return st.Err()
	}
	return detailed.Err()
}

type statusError interface {
	error
	GRPCStatus() *status.Status
}

// Find returns the error of conclave's own that err wraps, with the text that the member sent, or nil. The result
// has no gRPC status.
func Find(err error) *problem.Fixed {
	if fixed, ok := errors.AsType[*problem.Fixed](err); ok {
		return fixed
	}
	sent, ok := errors.AsType[statusError](err)
	if !ok {
		return nil
	}

	st := sent.GRPCStatus()
	text := errors.New(st.Message())
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
			code := strings.ToLower(strings.ReplaceAll(info.GetReason(), "_", "-"))
			return &problem.Fixed{Err: text, Code: problem.Code(code), Message: info.GetMetadata()[messageKey]}
		}
	}
	return nil
}

// Of returns the code of a server's error, or "" if it is unknown.
func Of(err error) problem.Code {
	if err == nil {
		return ""
	}
	if fixed := Find(err); fixed != nil {
		return fixed.Code
	}
	return OfText(err.Error())
}

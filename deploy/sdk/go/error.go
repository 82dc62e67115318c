package campanile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// An Error is the answer of a cluster that rejected a request.
type Error struct {
	// Status is the HTTP status.
	Status int `json:"status"`
	// Code is the reason for programs, such as "invalid_schedule". It does not change between versions.
	Code string `json:"code"`
	// Detail explains the error.
	Detail string `json:"detail"`
	// Fields are the errors in single fields of the request.
	Fields []FieldError `json:"errors"`
	// Lasting is true for a limit that waiting does not lift.
	Lasting bool `json:"lasting,omitempty"`
}

// A FieldError is an error in one field of a request.
type FieldError struct {
	// Schedule is the schedule with the error, as namespace/name. Only [App.Apply] sets it.
	Schedule string `json:"-"`
	// Pointer is the position of the field, as a JSON pointer. It starts in the schedule, if there is one.
	Pointer string `json:"pointer"`
	// Detail explains the error.
	Detail string `json:"detail"`
	// Hint says how to correct the field.
	Hint string `json:"hint"`
}

func (e *Error) Error() string {
	if len(e.Fields) == 0 {
		return fmt.Sprintf("campanile: %s (%s)", e.Detail, e.Code)
	}
	fields := make([]string, len(e.Fields))
	for i, field := range e.Fields {
		position := strings.TrimSpace(field.Schedule + " " + field.Pointer)
		fields[i] = position + ": " + field.Detail
		if field.Hint != "" {
			fields[i] += " (" + field.Hint + ")"
		}
	}
	return fmt.Sprintf("campanile: %s: %s", e.Code, strings.Join(fields, "; "))
}

// A transportError is a request without a complete response of a node. The node may have executed it.
type transportError struct{ error }

func (e *transportError) Unwrap() error { return e.error }

// noResponse returns the error of a try that has no complete response.
func noResponse(ctx context.Context, err error) error {
	if unhealthy, ok := context.Cause(ctx).(*unhealthyError); ok {
		err = unhealthy
	}
	return &transportError{err}
}

func incompleteResponse(ctx context.Context, endpoint string, err error) error {
	return noResponse(ctx, fmt.Errorf("the response of %s is incomplete: %w", endpoint, err))
}

// ownCode matches the error codes of a node. API gateways have codes too, such as "NotFound".
var ownCode = regexp.MustCompile(`^[a-z_]+$`)

// readError decodes a response with an error status.
func readError(endpoint string, status int, body []byte) error {
	answer := &Error{}
	if json.Unmarshal(body, answer) != nil || !ownCode.MatchString(answer.Code) {
		return foreignResponse(endpoint, status)
	}
	answer.Status = status
	return answer
}

// foreignResponse returns the error for a response that is not from a node. Only a size limit ends the retries.
func foreignResponse(endpoint string, status int) error {
	answer := &Error{Status: status, Code: "unexpected_response"}
	switch status {
	case http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		setting := "large_client_header_buffers"
		if status == http.StatusRequestEntityTooLarge {
			setting = "client_max_body_size"
		}
		answer.Detail = fmt.Sprintf("the request exceeds a size limit of a proxy at %s (HTTP %d); "+
			"raise that limit, such as %s in nginx", endpoint, status, setting)
		return answer
	}
	answer.Detail = fmt.Sprintf("%s does not answer like a Campanile node: HTTP %d", endpoint, status)
	return &transportError{answer}
}

// isTemporary reports whether the same request can succeed later or on another node, for example after an election.
func isTemporary(err error) bool {
	var lost *transportError
	var rejected *Error
	return errors.As(err, &lost) || errors.As(err, &rejected) && !rejected.Lasting &&
		(rejected.Status >= 500 || rejected.Status == http.StatusTooManyRequests)
}

// isLeaseLost reports whether the cluster rejected a request because the lease has ended.
func isLeaseLost(err error) bool {
	return hasCode(err, "lease_lost", "not_found")
}

// hasStatus reports whether a node or a proxy rejected a request with one of the HTTP statuses.
func hasStatus(err error, statuses ...int) bool {
	var rejected *Error
	return errors.As(err, &rejected) && slices.Contains(statuses, rejected.Status)
}

// hasCode reports whether the cluster rejected a request with one of the codes.
func hasCode(err error, codes ...string) bool {
	if err == nil {
		return false
	}
	var rejected *Error
	return errors.As(err, &rejected) && slices.Contains(codes, rejected.Code)
}

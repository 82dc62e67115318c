package campaniletest

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"example.com/campanile"
)

const (
	maxNameLength = 200
	nameHint      = "a schedule is namespace/name, each of 1-200 letters, digits, '.', '_' and '-'"
)

var nameCharacters = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// checkPath returns the error of a node if the path has the invalid name of a schedule, and otherwise nil.
func checkPath(escaped string) *campanile.Error {
	rest, isSchedule := strings.CutPrefix(escaped, "/v1/schedules/")
	segments := strings.Split(rest, "/")
	if !isSchedule || len(segments) < 2 {
		return nil
	}
	// The segments come from a parsed URL, so their escapes are valid.
	namespace, _ := url.PathUnescape(segments[0])
	name, _ := url.PathUnescape(segments[1])
	return checkName(namespace, name)
}

// checkName returns the error of a node for an invalid name, and otherwise nil.
func checkName(namespace, name string) *campanile.Error {
	for _, segment := range []struct{ field, text string }{{"namespace", namespace}, {"name", name}} {
		why := whyInvalid(segment.text)
		if why == "" {
			continue
		}
		field := campanile.FieldError{Pointer: "/" + segment.field, Detail: "the " + segment.field + " " + why, Hint: nameHint}
		rejected := reject(http.StatusUnprocessableEntity, "invalid_schedule", "%s: %s", field.Pointer, field.Detail)
		rejected.Fields = []campanile.FieldError{field}
		return rejected
	}
	return nil
}

// whyInvalid returns why a node refuses a namespace or a name, or "".
func whyInvalid(text string) string {
	switch {
	case text == "":
		return "is empty"
	case utf8.RuneCountInString(text) > maxNameLength:
		return "is longer than 200 characters"
	case strings.Trim(text, ".") == "":
		return "consists of dots only"
	case strings.Contains(text, "/"):
		return "has a slash too many: only a schedule has one, as namespace/name"
	case !nameCharacters.MatchString(text):
		return "can only contain letters, digits, '.', '_' and '-'"
	}
	return ""
}

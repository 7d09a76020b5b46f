package cert

import (
	"crypto/x509/pkix"
	"testing"
)

func TestOmittedSubject_isText(t *testing.T) {
	subject := pkix.Name{Names: []pkix.AttributeTypeAndValue{
		{Type: []int{2, 5, 4, 6}, Value: "DE"},
		{Type: []int{2, 5, 4, 3}, Value: "web"},
		{Type: []int{1, 2, 840, 113549, 1, 9, 1}, Value: "web@example.com"},
		{Type: []int{1, 2, 3}, Value: "other"},
	}}

	const want = "1.2.3=other,emailAddress=web@example.com,C=DE"
	if got := omittedSubject(subject); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

package token

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/duration"
)

// errOptions is wrapped when a value of --auth-token is invalid. The text says why.
var errOptions = errors.New("invalid value")

// Parse parses the value of --auth-token: "simple", for which it returns nil, or
// "jwt,sign-method=M,priv-key=F,pub-key=F,ttl=D,audience=A". It reads the key files. Error:
// errOptions.
func Parse(value string) (*JWT, error) {
	kind, optionList, _ := strings.Cut(value, ",")
	options := make(map[string]string)
	for part := range strings.SplitSeq(optionList, ",") {
		if optionList == "" {
			break
		}
		name, v, ok := strings.Cut(part, "=")
		if !ok || v == "" {
			return nil, fmt.Errorf("%w: option %q is not name=value", errOptions, part)
		}
		if _, duplicate := options[name]; duplicate {
			return nil, fmt.Errorf("%w: option %s is specified twice", errOptions, name)
		}
		options[name] = v
	}

	switch kind {
	case "simple":
		if optionList != "" {
			return nil, fmt.Errorf("%w: simple takes no options", errOptions)
		}
		return nil, nil
	case "jwt":
		return parseJWT(options)
	}
	return nil, fmt.Errorf("%w: %q is neither simple nor jwt", errOptions, kind)
}

func parseJWT(options map[string]string) (*JWT, error) {
	var priv, pub []byte
	method := ""
	audience := ""
	ttl := DefaultJWTTTL

	for name, v := range options {
		var err error
		switch name {
		case "sign-method":
			method = v
		case "audience":
			audience = v
			if !utf8.ValidString(v) { // JSON would change it, so no token would match
				err = errors.New("is not valid UTF-8")
			}
		case "priv-key":
			priv, err = os.ReadFile(v)
		case "pub-key":
			pub, err = os.ReadFile(v)
		case "ttl":
			if ttl, err = duration.Parse(v); err == nil && ttl <= 0 {
				err = errors.New("must be positive")
			}
		default:
			err = errors.New("unknown option; valid options are sign-method, priv-key, pub-key, ttl and audience")
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %s=%s: %w", errOptions, name, v, err)
		}
	}

	j, err := newJWT(method, priv, pub, ttl)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errOptions, err)
	}
	if audience != "" {
		j.setAudience(audience)
	}
	return j, nil
}

package backup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// s3Keys are credentials. They are never printed.
type s3Keys struct{ id, secret, token string }

// findKeys reads the credentials from AWS's variables, or from the profile AWS_PROFILE in a
// credentials file. It asks nothing else, not even the metadata service of a cloud.
func findKeys(file string) (s3Keys, error) {
	if file == "" {
		k := s3Keys{os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SESSION_TOKEN")}
		if k.id == "" || k.secret == "" {
			return k, errors.New("S3 requires credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --backup-credentials-file")
		}
		return k, nil
	}

	k, err := readProfile(file)
	return k, outage.Mark(err) // whatever is wrong with the file, its next renewal may fix it
}

func readProfile(file string) (s3Keys, error) {
	content, err := readFile(file)
	if err != nil {
		return s3Keys{}, fmt.Errorf("--backup-credentials-file: %w", err)
	}
	text, err := textfile.Text(content)
	if err != nil {
		return s3Keys{}, fmt.Errorf("--backup-credentials-file %s: %w", file, err)
	}

	profile := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	found := map[string]string{}
	section := ""
	for line := range strings.SplitSeq(textfile.Tidy(text), "\n") {
		if name, ok := strings.CutPrefix(line, "["); ok {
			section = strings.TrimSpace(strings.TrimSuffix(name, "]"))
		} else if key, value, ok := strings.Cut(line, "="); ok && section == profile {
			found[strings.ToLower(strings.TrimSpace(key))] = strings.TrimSpace(value)
		}
	}

	k := s3Keys{found["aws_access_key_id"], found["aws_secret_access_key"], found["aws_session_token"]}
	if k.id == "" || k.secret == "" {
		return k, fmt.Errorf("--backup-credentials-file %s has no aws_access_key_id and aws_secret_access_key in [%s]; set AWS_PROFILE to select another profile", file, profile)
	}
	for _, value := range []string{k.id, k.secret, k.token} {
		if odd, found := textfile.TypographicEdge(value); found {
			return s3Keys{}, fmt.Errorf("--backup-credentials-file %s: a value in [%s] has %s", file, profile, textfile.Advice(odd))
		}
	}
	return k, nil
}

package backup

import (
	"net/url"
	"path"
	"path/filepath"
	"strings"
)

// Find is Access.Find with static keys: from keyFile or, if that is empty, from the environment.
func Find(place, keyFile string) (s Store, name Name, err error) {
	return Access{CredentialsFile: keyFile}.Find(place)
}

// Find returns the store at a place that a user typed: a URL as for OpenStore, or a directory.
// If the place ends with the name of a backup, Find returns that name too.
func (a Access) Find(place string) (s Store, name Name, err error) {
	if !strings.Contains(place, ":") {
		if place, err = filepath.Abs(place); err != nil {
			return nil, name, err
		}
		place = (&url.URL{Scheme: "file", Path: place}).String()
	}

	if u, err := url.Parse(place); err == nil {
		if found, ok := ParseName(path.Base(u.Path)); ok {
			name = found
			u.Path = path.Dir(u.Path)
			u.RawPath = ""
			place = u.String()
		}
	}

	s, _, err = a.OpenStore(place)
	if d, ok := s.(directory); ok {
		s = directory{path: d.path} // it has to be there
	}
	return s, name, err
}

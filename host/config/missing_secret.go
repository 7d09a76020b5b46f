package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
)

// ChoosesTransport reports whether the settings say how the member is protected: by certificates of any origin, or
// not at all, by a plaintext peer or client URL.
func ChoosesTransport(c Config) bool {
	urls := slices.Concat(c.ListenPeerURLs, c.AdvertisePeerURLs, c.ListenClientURLs, c.ListenClientHTTPURLs, c.AdvertiseClientURLs)
	_, plain := FirstPlain(urls)
	return plain || c.hasCertificates()
}

func (c Config) hasCertificates() bool {
	return c.BuiltInCA() || c.PeerTLS.Given() || c.ClientTLS.Given()
}

// ExplainMissingSecret returns the error of settings that need certificates and have none. It first names the default
// secret if that is missing, because the usual cause is that it was not copied to this host.
func (c Config) ExplainMissingSecret(err error) error {
	return c.explainMissingSecret(err, DefaultClusterSecretFile)
}

func (c Config) explainMissingSecret(err error, path string) error {
	if c.hasCertificates() {
		return err
	}
	if _, statErr := os.Stat(path); !errors.Is(statErr, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%s does not exist (if the cluster has a secret, copy it to this host): %w", path, err)
}

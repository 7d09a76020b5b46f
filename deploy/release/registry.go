package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"go.yaml.in/yaml/v3"
)

const (
	// projectRegistry is where the project's own workflow publishes.
	projectRegistry = "ghcr.io/conclave-kv"

	// digestsName lists the digests and repositories that were pushed, in the format of sha256sum, for the attestation.
	digestsName = "DIGESTS"
)

// withLogin uses the credentials of docker login.
var withLogin = remote.WithAuthFromKeychain(authn.DefaultKeychain)

// checkRegistry requires a host, because a name without one means Docker Hub.
func checkRegistry(registry string) error {
	repo := registry + "/conclave"
	_, err := name.NewRepository(repo, name.StrictValidation)
	if err != nil || strings.Contains(repo, "//") {
		return errors.New("invalid RELEASE_REGISTRY: expected a host and a path in lower case, such as " + projectRegistry)
	}
	return nil
}

// repositoryIn returns the name under which the image is published.
func (v variant) repositoryIn(registry string) string {
	return registry + strings.TrimPrefix(v.name, "localhost")
}

// An artifact is an image index or a chart, with its place in the registry.
type artifact struct {
	tag     name.Tag
	content remote.Taggable
	digest  v1.Hash
}

func newArtifact(reference string, content remote.Taggable) (artifact, error) {
	tag, err := name.NewTag(reference, name.StrictValidation)
	if err != nil {
		return artifact{}, err
	}

	digest, err := partial.Digest(content)
	return artifact{tag: tag, content: content, digest: digest}, err
}

// checkTag refuses to change what users may have pulled. The same content may be pushed again, so a failed run can be repeated.
func (a artifact) checkTag() error {
	published, err := remote.Head(a.tag, withLogin)
	if failure, ok := errors.AsType[*transport.Error](err); ok && failure.StatusCode == http.StatusNotFound {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check whether %s exists: %w", a.tag, err)
	}

	if published.Digest != a.digest {
		return fmt.Errorf("%s is already published with different content (%s); release a new version", a.tag, published.Digest)
	}
	return nil
}

// pushImages pushes the images, and then the chart that needs one of them.
func (p publication) pushImages() error {
	if _, err := p.verifiedFiles(); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "conclave-publish-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	artifacts, err := p.readArtifacts(work)
	if err != nil {
		return err
	}
	for _, a := range artifacts {
		if err := a.checkTag(); err != nil {
			return err
		}
	}

	var digests []byte
	for _, a := range artifacts {
		if err := remote.Push(a.tag, a.content, withLogin); err != nil {
			return fmt.Errorf("push %s: %w", a.tag, err)
		}
		fmt.Printf("%s@%s\n", a.tag, a.digest)
		digests = fmt.Appendf(digests, "%s  %s\n", a.digest.Hex, a.tag.Repository)
	}
	return os.WriteFile(filepath.Join(p.out, digestsName), digests, 0o644)
}

func (p publication) readArtifacts(work string) ([]artifact, error) {
	var artifacts []artifact
	for _, v := range []variant{ownImage(p.source), etcdImage(p.source)} {
		index, err := unpackIndex(filepath.Join(p.out, v.file), filepath.Join(work, v.file))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", v.file, err)
		}
		a, err := newArtifact(v.repositoryIn(p.registry)+":"+v.tag, index)
		if err != nil {
			return nil, err
		}
		artifacts = append(artifacts, a)
	}

	image, err := partial.CompressedToImage(chartImage{p.chart})
	if err != nil {
		return nil, err
	}
	a, err := newArtifact(p.registry+"/charts/conclave:"+p.version, image)
	return append(artifacts, a), err
}

// unpackIndex unpacks an archive of writeImage into dir, and returns the index of its platforms.
func unpackIndex(archive, dir string) (v1.ImageIndex, error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	if _, err := exec.Command("tar", "-xf", archive, "-C", dir).Output(); err != nil {
		return nil, withStderr(err)
	}

	top, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, err
	}
	list, err := top.IndexManifest()
	if err != nil {
		return nil, err
	}
	if len(list.Manifests) != 1 {
		return nil, fmt.Errorf("expected one image, found %d", len(list.Manifests))
	}
	return top.ImageIndex(list.Manifests[0].Digest)
}

// chartImage is a chart as a registry stores it: https://helm.sh/docs/topics/registries/#helm-chart-manifest.
// helm push would add a time to the manifest, so a repeated run would change the digest.
type chartImage struct{ chart }

func (c chartImage) layer() v1.Layer {
	return static.NewLayer(c.archive, "application/vnd.cncf.helm.chart.content.v1.tar+gzip")
}

func (c chartImage) MediaType() (types.MediaType, error) { return types.OCIManifestSchema1, nil }

func (c chartImage) LayerByDigest(v1.Hash) (partial.CompressedLayer, error) { return c.layer(), nil }

func (c chartImage) RawConfigFile() ([]byte, error) {
	var metadata map[string]any
	if err := yaml.Unmarshal(c.metadata, &metadata); err != nil {
		return nil, fmt.Errorf("parse Chart.yaml: %w", err)
	}
	return json.Marshal(metadata)
}

func (c chartImage) RawManifest() ([]byte, error) {
	metadata, err := c.RawConfigFile()
	if err != nil {
		return nil, err
	}
	config, err := partial.Descriptor(static.NewLayer(metadata, "application/vnd.cncf.helm.config.v1+json"))
	if err != nil {
		return nil, err
	}
	layer, err := partial.Descriptor(c.layer())
	if err != nil {
		return nil, err
	}

	return json.Marshal(v1.Manifest{
		SchemaVersion: 2,
		MediaType:     types.OCIManifestSchema1,
		Config:        *config,
		Layers:        []v1.Descriptor{*layer},
		Annotations:   map[string]string{"org.opencontainers.image.source": repository},
	})
}

package kubernetes

import (
	"path"
	"strings"
)

// A Key says which object the API server stores under a key.
type Key struct {
	// Resource is the directory, such as "pods", "services/specs" or "example.com/widgets".
	Resource  string
	Namespace string // empty for a cluster-scoped object
	Name      string
}

// ParseKey parses a key without the API server's --etcd-prefix. It returns the zero Key for another layout.
//
// The layout is [GROUP/]RESOURCE/[NAMESPACE/]NAME. A group contains a dot, and no name contains a slash.
// Services and Endpoints share a directory: see SpecialDefaultResourcePrefixes in Kubernetes.
func ParseKey(key string) Key {
	parts := strings.Split(key, "/")
	depth := 1
	if parts[0] == "services" || strings.Contains(parts[0], ".") {
		depth = 2
	}

	switch len(parts) - depth {
	case 1:
		return Key{Resource: strings.Join(parts[:depth], "/"), Name: parts[depth]}
	case 2:
		return Key{Resource: strings.Join(parts[:depth], "/"), Namespace: parts[depth], Name: parts[depth+1]}
	}
	return Key{}
}

// Namespace returns the key of a Namespace object.
func Namespace(name string) Key { return Key{Resource: "namespaces", Name: name} }

// Path is the inverse of ParseKey.
func (k Key) Path() string { return path.Join(k.Resource, k.Namespace, k.Name) }

// In reports whether the object is in a namespace, or is that namespace.
func (k Key) In(namespace string) bool { return k.Namespace == namespace || k == Namespace(namespace) }

// The values of Key.Resource that are not simply a kind's plural, or that several rules need.
const (
	Definitions = "apiextensions.k8s.io/customresourcedefinitions"
	Services    = "services/specs"
	Endpoints   = "services/endpoints"
	Claims      = "persistentvolumeclaims"
	Volumes     = "persistentvolumes"
)

// Definition returns the name of the CustomResourceDefinition, or "" for a built-in resource.
func (k Key) Definition() string {
	group, plural, _ := strings.Cut(k.Resource, "/")
	if !isCustomGroup(group) {
		return ""
	}
	return plural + "." + group
}

// isCustomGroup reports whether a directory is the group of custom resources. Two built-in groups are stored like them.
func isCustomGroup(directory string) bool {
	return strings.Contains(directory, ".") && directory != "apiextensions.k8s.io" && directory != "apiregistration.k8s.io"
}

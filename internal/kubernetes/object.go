package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// An Object is the identity of a stored object, and what it depends on.
type Object struct {
	// Unreadable means that the API server stored the value, but it is encrypted or cannot be decoded.
	Unreadable bool

	UID         string
	Version     string   // of a custom resource, such as v1beta1
	Terminating bool     // it has a deletionTimestamp
	Owners      []string // their UIDs
	Controlled  bool     // one of the owners is its controller

	Idle       bool   // a ReplicaSet has no replicas
	Runs       bool   // a CronJob, or a Job that has not finished, is not suspended
	AccountUID string // the ServiceAccount of a token Secret
	Volume     string // the PersistentVolume of a claim
	Ephemeral  bool   // a claim is created and deleted with its pod

	// These describe a PersistentVolume.
	Claim    Key
	ClaimUID string
	Retained bool // it keeps its data without the claim

	// These describe a Service.
	Addresses    []string // its cluster IPs and node ports
	LoadBalancer bool
	HasSelector  bool

	// These describe a CustomResourceDefinition.
	Versions       []string
	StoredVersions []string // those that its objects may have

	StatefulSet *StatefulSet // nil for other kinds
}

// The first bytes of stored values.
const (
	protobufPrefix  = "k8s\x00"
	encryptedPrefix = "k8s:enc:"
	cborPrefix      = "\xd9\xd9\xf7"
)

// IsStored reports whether a value has one of the formats of the API server. A manifest that people write has no UID.
func IsStored(value []byte) bool {
	starts := func(prefix string) bool { return bytes.HasPrefix(value, []byte(prefix)) }
	if starts("{") {
		return bytes.Contains(value, []byte(`"apiVersion"`)) && bytes.Contains(value, []byte(`"uid"`))
	}
	return starts(protobufPrefix) || starts(encryptedPrefix) || starts(cborPrefix)
}

// Read describes a stored value. It returns the zero Object for a value in another format.
func Read(value []byte) Object {
	if !IsStored(value) {
		return Object{}
	}

	if bytes.HasPrefix(value, []byte(protobufPrefix)) {
		if fields, ok := decodeEnvelope(value); ok {
			return describe(fields)
		}
	}

	var fields map[string]any
	if json.Unmarshal(value, &fields) != nil {
		return Object{Unreadable: true}
	}
	o := describe(fields)
	_, o.Version, _ = strings.Cut(at[string](fields, "apiVersion"), "/")
	return o
}

// Unencrypted is the EncryptionKey of a value in plaintext. The API server reads those with the provider "identity".
const Unencrypted = "identity"

// timestampedKey matches a key whose name has the colons of a time, as in k3s. Nothing else shows where a name ends.
var timestampedKey = regexp.MustCompile(`^([^:]+:[^:]+:[^:]*T\d\d:\d\d:\d\d(?:Z|[+-]\d\d:\d\d)):`)

// EncryptionKey names what the API server needs to read a value: PROVIDER:VERSION:NAME, such as aescbc:v1:key1.
// With the provider kms, the name is that of the plugin.
func EncryptionKey(value []byte) string {
	rest, encrypted := bytes.CutPrefix(value, []byte(encryptedPrefix))
	if !encrypted {
		return Unencrypted
	}

	if name := timestampedKey.FindSubmatch(rest); name != nil {
		return string(name[1])
	}
	parts := bytes.SplitN(rest, []byte(":"), 4)
	return string(bytes.Join(parts[:len(parts)-1], []byte(":"))) // the last part is the ciphertext
}

func describe(fields map[string]any) Object {
	o := Object{
		UID:         at[string](fields, "metadata", "uid"),
		Terminating: at[any](fields, "metadata", "deletionTimestamp") != nil,
	}
	for _, owner := range at[[]any](fields, "metadata", "ownerReferences") {
		o.Owners = append(o.Owners, at[string](owner, "uid"))
		o.Controlled = o.Controlled || at[bool](owner, "controller")
	}

	spec := fields["spec"]
	switch at[string](fields, "apiVersion") + " " + at[string](fields, "kind") {
	case "apps/v1 ReplicaSet":
		o.Idle = fmt.Sprint(at[any](spec, "replicas")) == "0"
	case "apps/v1 StatefulSet":
		o.StatefulSet = describeStatefulSet(at[string](fields, "metadata", "name"), spec)
	case "batch/v1 CronJob", "batch/v1 Job":
		o.Runs = !at[bool](spec, "suspend") && !hasFinished(fields["status"])
	case "v1 Secret":
		if fields["type"] == "kubernetes.io/service-account-token" {
			o.AccountUID = at[string](fields, "metadata", "annotations", "kubernetes.io/service-account.uid")
		}
	case "v1 PersistentVolumeClaim":
		o.Volume = at[string](spec, "volumeName")
		o.Ephemeral = slices.ContainsFunc(at[[]any](fields, "metadata", "ownerReferences"), func(owner any) bool {
			return at[string](owner, "kind") == "Pod" && at[bool](owner, "controller")
		})
	case "v1 PersistentVolume":
		claim := at[any](spec, "claimRef")
		o.Claim = Key{Resource: Claims, Namespace: at[string](claim, "namespace"), Name: at[string](claim, "name")}
		o.ClaimUID = at[string](claim, "uid")
		o.Retained = at[string](spec, "persistentVolumeReclaimPolicy") == "Retain"
	case "v1 Service":
		o.Addresses = serviceAddresses(spec)
		o.LoadBalancer = at[string](spec, "type") == "LoadBalancer"
		o.HasSelector = len(at[map[string]any](spec, "selector")) > 0
	case "apiextensions.k8s.io/v1 CustomResourceDefinition", "apiextensions.k8s.io/v1beta1 CustomResourceDefinition":
		for _, version := range at[[]any](spec, "versions") {
			o.Versions = append(o.Versions, at[string](version, "name"))
		}
		for _, version := range at[[]any](fields, "status", "storedVersions") {
			o.StoredVersions = append(o.StoredVersions, at[string](version))
		}
	}
	return o
}

// hasFinished reports whether the status of a Job says that it is complete or has failed.
func hasFinished(status any) bool {
	return slices.ContainsFunc(at[[]any](status, "conditions"), func(condition any) bool {
		name := at[string](condition, "type")
		return (name == "Complete" || name == "Failed") && at[string](condition, "status") == "True"
	})
}

func serviceAddresses(spec any) (addresses []string) {
	all := at[[]any](spec, "clusterIPs")
	all = append(all, at[any](spec, "healthCheckNodePort"))
	for _, port := range at[[]any](spec, "ports") {
		all = append(all, at[any](port, "nodePort"))
	}

	for _, address := range all {
		if address != nil && address != "None" {
			addresses = append(addresses, fmt.Sprint(address))
		}
	}
	return addresses
}

// at returns a nested field, or the zero value if it is missing or has another type.
func at[T any](value any, names ...string) T {
	for _, name := range names {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	found, _ := value.(T)
	return found
}

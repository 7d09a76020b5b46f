// Package kubernetes decodes objects as the Kubernetes API server stores them: "k8s\x00" and a protobuf
// envelope with the apiVersion, the kind and the object. The console decodes them with the same table.
// [Read] also reads custom resources, which are stored as JSON, and [ParseKey] knows the layout of the keys.
//
// It must not know where a value comes from, and owns no goroutine.
package kubernetes

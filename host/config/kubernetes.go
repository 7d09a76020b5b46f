package config

import "os"

// KubernetesNode returns the node of this process's pod, as the Helm chart passes it. It is not a flag, because the
// chart cannot always tell an image's version, and older versions would reject a flag or warn about its variable.
func KubernetesNode() string { return os.Getenv("KUBERNETES_NODE_NAME") }

package config

import "os"

// KubernetesNode returns the node of this process's pod, as the Helm chart passes it.
func KubernetesNode() string { return os.Getenv("KUBERNETES_NODE_NAME") }

package conclavepb

// A ClusterReport says which cluster it is from.
type ClusterReport interface {
	GetClusterId() string
	GetIncarnation() string
}

// OtherCluster reports whether two reports are known to be from different clusters.
func OtherCluster(a, b ClusterReport) bool {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	return differ(a.GetClusterId(), b.GetClusterId()) || differ(a.GetIncarnation(), b.GetIncarnation())
}

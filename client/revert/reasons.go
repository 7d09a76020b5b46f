package revert

// A Reason says why a key is not reverted.
type Reason string

// The reasons.
const (
	Leased       Reason = "leased"
	LeaseExpired Reason = "lease_expired"
	Conflict     Reason = "changed_after_preview"
	TooLarge     Reason = "too_large"

	// These apply to Kubernetes objects.
	Live               Reason = "live_object"            // it exists, so only the API server may change it
	Controlled         Reason = "controlled"             // its controller creates it as needed
	OwnerSkipped       Reason = "owner_skipped"          // its owner does not come back, or was created again
	OwnerMissing       Reason = "owner_missing"          // its owners are cluster-scoped, and no longer exist
	AddressTaken       Reason = "address_taken"          // another Service has its cluster IP or node port
	ScalesDown         Reason = "scales_down"            // a StatefulSet would remove a pod, and delete its claim
	ClaimReplaced      Reason = "claim_replaced"         // Options.OnlyDeleted keeps a claim that has another UID and volume
	VolumeWithoutClaim Reason = "volume_without_claim"   // Kubernetes may reclaim the volume
	VersionRemoved     Reason = "version_removed"        // a definition lacks the version of a custom resource
	UnknownKey         Reason = "unknown_encryption_key" // the API server may no longer have its encryption key
	Unchecked          Reason = "unchecked"              // the user may not read the objects that a check needs
)

// expected are the reasons that do not make a revert incomplete, or only follow from another skipped key.
var expected = []Reason{Leased, LeaseExpired, Controlled, OwnerSkipped}

var reasonTexts = map[Reason]string{
	Leased:       "has or had a lease",
	LeaseExpired: "its lease has expired",
	Conflict:     "changed after the preview",
	TooLarge:     "exceeds --max-request-bytes",

	Live:               "an existing Kubernetes object",
	Controlled:         "left to its controller",
	OwnerSkipped:       "its owner does not come back",
	OwnerMissing:       "its owner no longer exists",
	AddressTaken:       "another Service has its address",
	ScalesDown:         "too few replicas for its claims",
	ClaimReplaced:      "a new claim with another volume",
	VolumeWithoutClaim: "a volume whose claim is missing",
	VersionRemoved:     "a version that the definition lacks",
	UnknownKey:         "its encryption key is not in use",
	Unchecked:          "cannot be checked",
}

// Text describes a skipped key to people.
func (r Reason) Text() string { return reasonTexts[r] }

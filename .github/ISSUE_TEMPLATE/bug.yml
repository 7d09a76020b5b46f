name: Bug report
description: conclave does not work as documented, or differs from etcd
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >
        Check the [known limitations](https://github.com/conclave-kv/conclave/blob/main/docs/limitations.md) first, and
        [report a vulnerability privately](https://github.com/conclave-kv/conclave/security/advisories/new).
        This issue is public: do not include passwords, private keys, the cluster secret, tokens, snapshots or data directories.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: The commands that you ran, what you expected, and what happened instead.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: The output of `conclave version`.
      render: text
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: How you installed conclave, the number of members, their flags or Helm values, and the client with its version.
  - type: textarea
    id: doctor
    attributes:
      label: Diagnosis
      description: The output of `conclave doctor`.
      render: text
  - type: textarea
    id: log
    attributes:
      label: Log
      description: The member's log from around the failure.
      render: text

name: Prepare
description: Installs Go, and lets tests create user namespaces.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: 1.27.x # the pinned staticcheck must support it
        cache-dependency-path: "**/go.sum"
    # The tests of full disks and the sandbox of the browser need them, and Ubuntu restricts them.
    - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash

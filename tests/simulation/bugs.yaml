# The injected bugs, each with a short scenario that is aimed at it (see scenario.rs). A change to the bridge can change
# what a seed does, so the following seeds are tried too. A step of a script is [second, fault, duration in seconds].

# A former leader closes its sessions.
- failpoint: closes-sessions
  violation: closes session
  seed: 1
  scenario: {controllers: [publishing], script: [[10, stop, 1]]}

# Deletes come before creates.
- failpoint: deletes-first
  violation: before its successor
  seed: 1
  scenario: {controllers: [publishing], script: []}

# Objects that are not listed yet are treated as missing.
- failpoint: unknown-is-empty
  violation: its pod is ready
  seed: 1
  scenario:
    controllers: [publishing]
    script: [[10, {api-for-all: refused}, 40], [10, stop, 1], [25, stop, 1]]

# Deletes continue while the API server is unavailable.
- failpoint: deletes-blindly
  violation: while the API server is unavailable
  seed: 1
  scenario: {controllers: [publishing, groups], script: [[10, {api-for-all: refused}, 30]]}

# Only responses about the Lease show that the API server is available, so it is an outage if their requests time out.
- failpoint: health-from-lease
  violation: publishing has not converged
  seed: 1
  scenario: {controllers: [publishing], conditions: {latency-ms: 4000}, script: []}

# A request that got 429 is not sent again, so a list starts over at its first page.
- failpoint: no-retry-after-429
  violation: groups have not converged
  seed: 1
  scenario: {controllers: [groups], conditions: {page-size: 1, throttles-every: 3}, script: []}

# Writes do not check the fence. A delayed create arrives before the next leader has resumed the sessions.
- failpoint: no-fence
  violation: without the fence
  seed: 2
  scenario:
    controllers: [publishing, groups]
    script: [[15, {partition: {up: false, down: true}}, 17], [15, pause-next-leader, 20], [22, stop, 1]]

# The sessions' passwords are not stored in ZooKeeper.
- failpoint: no-passwords
  violation: could have kept it
  seed: 1
  scenario: {controllers: [publishing], script: [[10, {api-for-all: refused}, 45], [10, kill, 1]]}

# A leader resumes sessions without reading its fence.
- failpoint: no-fence-read
  violation: from the leader
  seed: 1
  scenario: {controllers: [publishing], script: [[10, pause, 22]]}

# No znode is read back after a resume, and a lost response is treated as a success.
- failpoint: lost-is-done
  violation: publishing has not converged
  seed: 1
  scenario: {controllers: [publishing], script: [[10, {lose: request}, 2], [10, delete-znode, 2]]}

# No znode is read back after a session is resumed.
- failpoint: no-read-after-resume
  violation: publishing has not converged
  seed: 3
  scenario: {controllers: [publishing], script: [[10, {partition: {up: false, down: false}}, 1], [10, delete-znode, 1], [10, reset, 1]]}

# Changes that wait to be coalesced are written only with the next change.
- failpoint: forgets-coalesced
  violation: publishing has not converged
  seed: 1
  scenario: {controllers: [publishing], has-churn: true, script: []}

# Pods that have failed their probes stay beside a ready one, if they are the majority.
- failpoint: holds-unready-majority
  violation: keeps dead endpoints
  seed: 1
  scenario: {controllers: [{failures: {nodes: 3, services: 1}}], script: []}

# While one Service has no ready endpoint, the failed pods of all others stay too.
- failpoint: holds-all-tenants
  violation: keeps dead endpoints
  seed: 1
  scenario: {controllers: [{failures: {nodes: 3, services: 3}}], script: []}

# A Service with an invalid annotation keeps its znodes when it loses its grant.
- failpoint: keeps-revoked
  violation: has lost its grant
  seed: 1
  scenario: {controllers: [{failures: {nodes: 3, services: 3}}], script: []}

# Sessions wait for their backoff although ZooKeeper is back from a long restore.
- failpoint: keeps-backoff
  violation: still missing after the restore
  seed: 5
  scenario:
    controllers: [{failures: {nodes: 3, services: 3}}]
    script: [[20, {accident: zookeeper-restored}, 43]]

# The election session resumes with its last seen zxid, which a wiped server never reaches.
- failpoint: resumes-with-old-zxid
  violation: groups have not converged
  seed: 1
  scenario: {controllers: [groups], script: [[10, {accident: zookeeper-wiped}, 4]]}

# A node leaves its group at its first lost heartbeat.
- failpoint: no-keep-for
  violation: is removed too early
  seed: 1
  scenario: {controllers: [groups], script: [[10, {accident: kubelets-disconnected}, 10]]}

# Members that wait to be read back after a reconnect are deleted.
- failpoint: deletes-dirty-members
  violation: is removed too early
  seed: 1
  scenario: {controllers: [groups], script: [[10, reset, 1]]}

# The new holder of a Lease is created before the old one is deleted.
- failpoint: no-succession
  violation: two holders
  seed: 1
  scenario: {controllers: [groups], script: []}

# An import trusts a registry that was wiped.
- failpoint: no-import-hold
  violation: loses its last endpoints
  seed: 1
  scenario: {controllers: [imports], script: [[10, {accident: zookeeper-wiped}, 4]]}

# An import takes the many interfaces of one application for many hosts.
- failpoint: counts-endpoints-as-hosts
  violation: one application has 0 instances
  seed: 1
  scenario: {controllers: [imports], has-fleet: true, script: []}

# An election's Service gets the next leader in the write that removes the last one.
- failpoint: swaps-leaders
  violation: in one write
  seed: 2
  scenario: {controllers: [imports], script: []}

# A binding copies the deletion of all its keys.
- failpoint: no-binding-hold
  violation: deletes the key
  seed: 3
  scenario: {controllers: [bindings], script: [[10, {accident: keys-deleted}, 10]]}

# A binding treats a restored ConfigMap as an edit.
- failpoint: accidents-are-edits
  violation: loses the value
  seed: 1
  scenario: {controllers: [bindings], script: [[25, {accident: etcd-restored}, 4]]}

# An edit's new values are written while its deletions are held.
- failpoint: edits-are-split
  violation: a configuration that nobody wrote
  seed: 1
  scenario: {controllers: [requests], script: [[200, kill, 1]]}

# Of the ConfigMaps that a restore creates, the newest is bound.
- failpoint: age-decides
  violation: lacks the intended version
  seed: 1
  scenario: {controllers: [requests], script: [[200, kill, 1]]}

# A ConfigMap is bound again as soon as its successor is deleted.
- failpoint: predecessor-returns
  violation: lacks the intended version
  seed: 2
  scenario: {controllers: [requests], script: [[200, kill, 1]]}

# Labelled ConfigMaps are bound although their keys overlap.
- failpoint: overlaps-run
  violation: two bindings write
  seed: 24
  scenario: {controllers: [requests], script: [[200, kill, 1]]}

# The bridge's slices of a Service that was taken over stay as they are.
- failpoint: freezes-released
  violation: at Home
  seed: 1
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

# An imported Service does not reach the pods that the bridge publishes.
- failpoint: skips-published-pods
  violation: reaches
  seed: 1
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

# The slices of imports are published with a Service that was taken over.
- failpoint: publishes-imports
  violation: a loop
  seed: 1
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

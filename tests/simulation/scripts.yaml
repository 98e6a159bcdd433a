# Histories that matter, each with a scenario (see scenario.rs). All must pass. One with a `violation` must also fail with
# that message when the failpoint of its name injects the bug that its comment describes.
#
# A step is [second, fault, duration in seconds]. Spell out what a bug needs, so that nearly every seed finds it.

# A former leader closes its sessions.
- name: closes-sessions
  violation: closes session
  scenario: {controllers: [publishing], script: [[10, stop, 1]]}

# ZooKeeper 3.4 has neither persistent watches nor getEphemerals.
- name: old-zookeeper
  is-quick: true
  scenario:
    controllers: [publishing, imports, bindings]
    conditions: {release: old}
    script: [[10, delete-znode, 1], [15, reset, 1], [20, kill, 1], [21, {user: replace-pods}, 0]]

# Sessions move between old and upgraded members.
- name: zookeeper-upgrade
  scenario:
    controllers: [publishing, groups, imports]
    conditions: {release: mixed}
    script: [[10, reset, 1], [15, stop, 1], [20, reset, 1], [25, kill, 1], [45, zookeeper-down, 2]]

# An old server closes the connection before it has refused a request.
- name: lost-refusals
  scenario: {controllers: [publishing, imports], conditions: {release: old-and-silent}, script: [[10, kill, 1]]}

# Deletes come before creates.
- name: deletes-first
  violation: before its successor
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, {user: replace-pods}, 0]]

# A new leader deletes nothing until it has planned all Services. Pods terminate as the old one stops, and between the
# first plans.
- name: no-early-removal
  violation: has waited for the handover
  is-quick: true
  scenario: &handover
    controllers: [publishing]
    conditions: {takeover-seconds: 10}
    has-fleet: true
    has-churn: true
    is-scripted: true
    script: [[10, stop, 1], [10, {user: terminate-pods}, 0], [22, {user: terminate-pods}, 0]]

# During a takeover, it ignores `drain`.
- name: removes-draining-early
  violation: is removed while it drains
  scenario: *handover

# During a takeover, it deletes pods whose successors are not published.
- name: removes-replaced-early
  violation: before its successor
  scenario:
    controllers: [publishing]
    conditions: {takeover-seconds: 10}
    is-scripted: true
    script: [[10, stop, 1], [13, {user: replace-pods}, 0]]

# During a takeover, it deletes the pods of silent kubelets.
- name: removes-last-early
  violation: its pod is ready
  scenario:
    controllers: [publishing]
    conditions: {takeover-seconds: 10}
    is-scripted: true
    script: [[10, stop, 1], [13, {accident: kubelets-disconnected}, 30]]

# ZooKeeper 3.4 needs the index of directories, which a deletion during the takeover must leave complete.
- name: handover-on-old-zookeeper
  scenario:
    controllers: [publishing]
    conditions: {takeover-seconds: 10, release: old}
    is-scripted: true
    script: [[10, stop, 1], [13, {user: terminate-pods}, 0], [60, kill, 1], [61, {user: replace-pods}, 0]]

# Objects that are not listed yet are treated as missing.
- name: unknown-is-empty
  violation: its pod is ready
  scenario:
    controllers: [publishing]
    script: [[10, {api-for-all: refused}, 40], [10, stop, 1], [25, stop, 1]]

# Deletes continue while the API server is unavailable. The watches notice nothing, so only the probe prevents that.
- name: deletes-blindly
  violation: while the API server is unavailable
  scenario: {controllers: [publishing, groups], script: [[10, {api-for-all: timeout}, 30]]}

# Only responses about the Lease show that the API server is available, so it is an outage if their requests time out.
- name: health-from-lease
  violation: publishing has not converged
  scenario: {controllers: [publishing], conditions: {latency-ms: 4000}, script: []}

# A request that got 429 is not sent again, so a list starts over at its first page.
- name: no-retry-after-429
  violation: groups have not converged
  scenario: {controllers: [groups], conditions: {page-size: 1, throttles-every: 3}, script: []}

# Writes do not check the fence. A delayed create arrives before the next leader has resumed the sessions.
- name: no-fence
  violation: without the fence
  scenario:
    controllers: [publishing]
    is-scripted: true
    script:
      - [15, {partition: {up: false, down: true}}, 17]
      - [15, {user: replace-pods}, 0]
      - [15, pause-next-leader, 20]
      - [18, stop, 1]

# The sessions' passwords are not stored in ZooKeeper.
- name: no-passwords
  violation: could have kept it
  scenario: {controllers: [publishing], script: [[10, {api-for-all: refused}, 45], [10, kill, 1]]}

# A leader resumes sessions without reading its fence.
- name: no-fence-read
  violation: from the leader
  scenario: {controllers: [publishing], script: [[10, pause, 22]]}

# No znode is read back after a resume, and a lost response is treated as a success.
- name: lost-is-done
  violation: publishing has not converged
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, {lose: request}, 2], [10, delete-znode, 2]]

# No znode is read back after a session is resumed.
- name: no-read-after-resume
  violation: publishing has not converged
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, {partition: {up: false, down: false}}, 1], [10, delete-static, 1], [10, reset, 1]]

# Changes that wait to be coalesced are written only with the next change.
- name: forgets-coalesced
  violation: publishing has not converged
  scenario: {controllers: [publishing], has-churn: true, script: []}

# Pods that have failed their probes stay beside a ready one, if they are the majority.
- name: holds-unready-majority
  violation: keeps dead endpoints
  scenario: {controllers: [{failures: {nodes: 3, services: 1}}], script: []}

# While one Service has no ready endpoint, the failed pods of all others stay too.
- name: holds-all-tenants
  violation: keeps dead endpoints
  scenario: {controllers: [{failures: {nodes: 3, services: 3}}], script: []}

# A Service with an invalid annotation keeps its znodes when it loses its grant.
- name: keeps-revoked
  violation: has lost its grant
  is-quick: true
  scenario:
    controllers: [{failures: {nodes: 3, services: 3}}]
    is-scripted: true
    script: [[15, {user: fail-tenants}, 0]]

# The only pod of a name is removed while it terminates and still serves. Leaders change before its successor is ready.
- name: removes-last-pod
  violation: although its last pod serves
  is-quick: true
  scenario:
    controllers: [last-providers]
    is-scripted: true
    script: [[10, {user: terminate-pods}, 0], [15, stop, 1], [25, kill, 1], [60, {user: replace-pods}, 0]]

# A small rule change takes the last provider of a name at once. The held name must follow its pods through a failover.
- name: revokes-last-provider
  violation: although its last pod serves
  is-quick: true
  scenario:
    controllers: [last-providers]
    is-scripted: true
    script:
      - [10, {user: revoke-names}, 0]
      - [20, kill, 1]
      - [50, {user: terminate-pods}, 0]
      - [60, {user: replace-pods}, 0]

# The same change comes with the next leader, which has listed no directory yet.
- name: revocation-during-failover
  is-quick: true
  scenario: {controllers: [last-providers], is-scripted: true, script: [[10, kill-all, 2], [11, {user: revoke-names}, 0]]}

# Sessions wait for their backoff although ZooKeeper is back from a long restore.
- name: keeps-backoff
  violation: still missing after the restore
  is-quick: true
  scenario:
    controllers: [{failures: {nodes: 3, services: 3}}]
    script:
      - [20, {accident: zookeeper-restored}, 43]
      - [80, {accident: zookeeper-restored}, 47]
      - [140, {accident: zookeeper-restored}, 51]

# The election session resumes with its last seen zxid, which a wiped server never reaches.
- name: resumes-with-old-zxid
  violation: groups have not converged
  scenario: {controllers: [groups], script: [[10, {accident: zookeeper-wiped}, 4]]}

# A node leaves its group at its first lost heartbeat.
- name: no-keep-for
  violation: is removed too early
  scenario: {controllers: [groups], script: [[10, {accident: kubelets-disconnected}, 10]]}

# Members that wait to be read back after a reconnect are deleted.
- name: deletes-dirty-members
  violation: is removed too early
  scenario: {controllers: [groups], script: [[10, reset, 1]]}

# The new holder of a Lease is created before the old one is deleted.
- name: no-succession
  violation: two holders
  scenario:
    controllers: [groups]
    is-scripted: true
    script: [[10, {user: replace-leader}, 0]]

# An import trusts a registry that was wiped.
- name: no-import-hold
  violation: loses its last endpoints
  scenario: {controllers: [imports], script: [[10, {accident: zookeeper-wiped}, 4]]}

# A replica misses a wipe between its probe of an old server and its first election session.
- name: forgets-probe
  violation: loses its last endpoints
  scenario:
    controllers: [imports]
    conditions: {release: old}
    is-scripted: true
    script: [[10, kill, 20], [29, kill, 60], [30.3, {accident: zookeeper-wiped}, 4]]

# An import takes the many interfaces of one application for many hosts.
- name: counts-endpoints-as-hosts
  violation: one application has 0 instances
  scenario: {controllers: [imports], has-fleet: true, script: []}

# An election's Service gets the next leader in the write that removes the last one.
- name: swaps-leaders
  violation: in one write
  scenario:
    controllers: [imports]
    is-scripted: true
    script: [[10, {user: replace-leader}, 0]]

# A binding copies the deletion of all its keys.
- name: no-binding-hold
  violation: deletes the key
  scenario:
    controllers: [bindings]
    is-scripted: true
    script: [[15, {accident: keys-deleted}, 10]]

# A binding treats a restored ConfigMap as an edit.
- name: accidents-are-edits
  violation: loses the value
  scenario: {controllers: [bindings], script: [[25, {accident: etcd-restored}, 4]]}

# An edit's new values are written while its deletions are held.
- name: edits-are-split
  violation: a configuration that nobody wrote
  scenario: {controllers: [requests], script: [[200, kill, 1]]}

# Of the ConfigMaps that a restore creates, the newest is bound.
- name: age-decides
  violation: lacks the intended version
  scenario:
    controllers: [requests]
    is-scripted: true
    script:
      - [10, {user: release}, 0]
      - [20, {user: release}, 0]
      - [30, {user: release}, 0]
      - [40, {user: release}, 0]
      - [50, {user: release}, 0]
      - [65, {user: restore}, 0]

# A ConfigMap is bound again as soon as its successor is deleted.
- name: predecessor-returns
  violation: lacks the intended version
  scenario:
    controllers: [requests]
    is-scripted: true
    script:
      - [10, {user: release}, 0]
      - [20, {user: release}, 0]
      - [30, {user: release}, 0]
      - [40, {user: release}, 0]
      - [50, {user: release}, 0]
      - [65, {user: restore}, 0]

# Labelled ConfigMaps are bound although their keys overlap.
- name: overlaps-run
  violation: two bindings write
  is-quick: true
  scenario:
    controllers: [requests]
    is-scripted: true
    script: [[10, {user: overlap}, 0], [25, {user: edit}, 0]]

# The bridge's slices of a Service that was taken over stay as they are.
- name: freezes-released
  violation: at Home
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

# An imported Service does not reach the pods that the bridge publishes.
- name: skips-published-pods
  violation: reaches
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

# The slices of imports are published with a Service that was taken over.
- name: publishes-imports
  violation: a loop
  is-quick: true
  scenario: {controllers: [moves], script: [[150, kill, 1]]}

# Old pods are deleted while the creates of another plan are pending: after a failover, and after a lost request.
- name: ignores-pending-creates
  violation: before its successor
  is-quick: true
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, kill, 1], [10, {user: replace-pods}, 0], [40, hang-publishers, 1], [40, {user: replace-pods}, 0]]

# A hold is stored with the time from before a step of the wall clock, so the next leader ends it.
- name: ignores-clock-step
  violation: its pod is ready
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, {clock-step: 60}, 1], [15, {accident: rule-typo}, 30], [20, stop, 1]]

# A static znode that is deleted between a takeover and the first plan is not noticed.
- name: trusts-inherited-statics
  violation: publishing has not converged
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, {api-for-all: refused}, 30], [10, kill, 1], [38, delete-static, 1]]

# A node that recovers and fails again while a write of its group hangs keeps its first deadline.
- name: ignores-recovery
  violation: is removed too early
  scenario:
    controllers: [groups]
    is-scripted: true
    script:
      - [10, hang-publishers, 1]
      - [10, {user: toggle-node}, 0]
      - [13, {user: toggle-node}, 0]
      - [16, {user: toggle-node}, 0]

# A node recovers during an outage of the API server. The relist is longer than `keepFor`, and counts towards it.
- name: counts-relist
  violation: is removed too early
  scenario:
    controllers: [groups]
    conditions: {latency-ms: 4000, page-size: 1, throttles-every: 2}
    is-scripted: true
    script:
      - [40, {user: toggle-node}, 0]
      - [42, {api-for-all: refused}, 15]
      - [44, {user: toggle-node}, 0]

# A node recovers and fails again during an outage that is too short for the probe, and keeps its first deadline.
- name: ignores-short-outage
  violation: is removed too early
  scenario:
    controllers: [groups]
    is-scripted: true
    script:
      - [10, {user: toggle-node}, 0]
      - [14, {api-for-all: refused}, 3]
      - [15, {user: toggle-node}, 0]
      - [16, {user: toggle-node}, 0]

# A node recovers during an outage that is too short for the probe. Its `keepFor` ends before the nodes are listed again.
- name: counts-broken-watch
  violation: is removed too early
  is-quick: true
  scenario:
    controllers: [groups]
    conditions: {latency-ms: 1000, page-size: 1, throttles-every: 2}
    is-scripted: true
    script:
      - [40, {user: toggle-node}, 0]
      - [57, {api-for-all: refused}, 4]
      - [59, {user: toggle-node}, 0]

# A node recovers while its watch restarts. The leader is then paused, and that time counts towards `keepFor`.
- name: counts-pause
  violation: is removed too early
  scenario:
    controllers: [groups]
    conditions: {latency-ms: 2000}
    is-scripted: true
    script:
      - [10, {user: toggle-node}, 0]
      - [11, {api: refused}, 0.5]
      - [11.2, {user: toggle-node}, 0]
      - [12, zookeeper-down, 25]
      - [13, pause, 23]
      - [16, {user: replace-leader}, 0]

# The new holder of a Lease is published before a restored ensemble is searched for an earlier one.
- name: ignores-restored-holder
  violation: two holders
  scenario:
    controllers: [groups]
    is-scripted: true
    script:
      - [12, {user: replace-leader}, 0]
      - [14, {user: replace-leader}, 0]
      - [16, {user: replace-leader}, 0]
      - [20, {accident: zookeeper-restored}, 10]
      - [26.9, {user: replace-leader}, 0]

# A restore brings back an expired session with the Lease's earlier holder.
- name: expired-session-restored
  is-quick: true
  scenario:
    controllers: [groups]
    is-scripted: true
    script:
      - [12, {user: replace-leader}, 0]
      - [15, kill, 70]
      - [40, kill, 45]
      - [50, {user: replace-leader}, 0]
      - [100, {accident: zookeeper-restored}, 10]

# A provider registers while the API server is down. A restore of ZooKeeper then ends the term that has seen it.
- name: restore-after-unwritten-import
  scenario:
    controllers: [imports]
    script: [[77, {accident: etcd-restored}, 30], [78, kill, 1], [97, {accident: zookeeper-restored}, 10]]

# A process forgets a wipe if its first term ends before the holds of imports are stored.
- name: forgets-wipe
  violation: loses its last endpoints
  scenario:
    controllers: [imports]
    is-scripted: true
    script: [[10, {api-for-all: refused}, 38], [10, {accident: zookeeper-wiped}, 4], [17, pause, 18], [36, kill, 60]]

# A pod is not held if kubelets fall silent while the outcome of its create is unknown.
- name: ignores-late-create
  violation: its pod is ready
  scenario:
    controllers: [publishing]
    conditions: {latency-ms: 2000}
    is-scripted: true
    script:
      - [10, {partition: {up: true, down: false}}, 2]
      - [10, {user: replace-pods}, 0]
      - [11, {accident: kubelets-disconnected}, 20]
      - [11.5, reset, 1]

# A new leader does not complete the three slow requests that replace the Secret.
- name: keeps-old-secret
  violation: nothing changes
  scenario:
    controllers: [publishing]
    conditions: {latency-ms: 2000, session-seconds: 10}
    is-scripted: true
    script: [[10, {accident: zookeeper-wiped}, 4], [10, kill, 1]]

# A former leader in a partition undoes the imports of its successor.
- name: imports-without-fence
  violation: and is registered
  scenario:
    controllers: [imports]
    script: [[10, {partition: {up: false, down: false}}, 45]]

# A session stays on a hung connection until too little of its timeout is left for the failover that follows.
- name: waits-for-silent-server
  violation: could have kept it
  scenario:
    controllers: [publishing]
    is-scripted: true
    script: [[10, hang-publishers, 1], [27.9, {partition: {up: false, down: false}}, 30]]

# A re-created side loses its few keys before the bridge has filled it.
- name: few-keys-deleted
  scenario:
    controllers: [bindings]
    is-scripted: true
    script: [[15, {accident: recreated}, 10], [15, {accident: keys-deleted}, 10]]

# The leader is killed before its first write to a re-created ConfigMap, which is then edited.
- name: edit-before-first-write
  scenario:
    controllers: [bindings]
    is-scripted: true
    script: [[15, {accident: recreated}, 1], [15, kill, 1], [18, {user: edit}, 0]]

# A rollout with staged registrations and readiness gates continues through a failover and an outage of ZooKeeper.
- name: staged-rollout
  is-quick: true
  scenario:
    controllers: [registrations]
    script: [[20, kill, 1], [50, zookeeper-down, 10]]

# A strict pod stays published without its session.
- name: keeps-unregistered
  violation: consumers list it
  is-quick: true
  scenario:
    controllers: [registrations]
    is-scripted: true
    script: [[15, {user: hang-pod}, 0], [50, {user: disconnect-pods}, 0], [65, stop, 1]]

# After a wipe, some pods register only their Dubbo 3 instances, which stay through a failover.
- name: staged-wipe
  scenario:
    controllers: [registrations]
    is-scripted: true
    script: [[15, {accident: zookeeper-wiped}, 10], [110, stop, 1]]

# A new leader replaces the copies of Dubbo 3 instances before it has read the staging root.
- name: overwrites-instances
  violation: is overwritten
  scenario:
    controllers: [registrations]
    is-scripted: true
    script: [[15, stop, 1]]

# A new leader deletes the last pods of a staged application before it has read what their successor exports. In the
# first handover they terminate, and in the second they leave the slice.
- name: ignores-unread-successor
  violation: is emptied before the successor
  is-quick: true
  scenario: &staged-handover
    controllers: [registrations]
    conditions: {takeover-seconds: 10}
    is-scripted: true
    script:
      - [10, {user: start-slow-pod}, 0]
      - [19, stop, 1]
      - [22, {user: terminate-pods}, 0]
      - [60, stop, 1]
      - [63, {user: replace-pods}, 0]

# A new leader deletes a pod whose gate the previous one has just opened, and that is not ready yet.
- name: forgets-open-gates
  violation: has an open gate
  scenario: *staged-handover

# All controllers meet each accident.
- name: all-accidents
  is-quick: true
  scenario:
    controllers: [publishing, groups, imports, bindings, requests]
    script:
      - [15, {accident: rule-typo}, 10]
      - [35, {accident: invalid-annotation}, 10]
      - [55, {accident: kubelets-disconnected}, 10]
      - [75, {accident: deleted}, 10]
      - [95, {accident: keys-deleted}, 10]
      - [115, {accident: zookeeper-restored}, 10]
      - [135, {accident: recreated}, 10]
      - [155, {accident: etcd-restored}, 10]
      - [175, {accident: zookeeper-wiped}, 10]

# No replica runs during a restore. ZooKeeper is wiped while the next leader's write of the restored registry is in flight.
- name: wipe-after-undetected-restore
  scenario:
    controllers: [imports]
    conditions: {latency-ms: 2000}
    script:
      - [135, kill, 60]
      - [180, kill, 60]
      - [181, {accident: zookeeper-restored}, 4]
      - [201.3, {accident: zookeeper-wiped}, 4]

# Each leader reports the running pods that callers cannot find.
- name: unserved-through-a-failover
  is-quick: true
  scenario: {controllers: [mistakes], is-scripted: true, script: [[70, stop, 1]]}

# The keeper renews sessions after its hold, which its restart must not extend either.
- name: renews-after-hold
  violation: after the hold
  is-quick: true
  scenario:
    controllers: [publishing]
    conditions: {keeper-seconds: 60}
    is-scripted: true
    script: [[15, kill-all, 130], [60, kill-keeper, 1]]

# The keeper lets the sessions expire when the bridge is scaled to zero.
- name: scaled-to-zero
  scenario:
    controllers: [publishing]
    conditions: {keeper-seconds: 3600}
    is-scripted: true
    script: [[15, kill-all, 50], [60, scale-to-zero, 60]]

# The keeper of another cluster renews nothing.
- name: foreign-keeper
  scenario:
    controllers: [publishing]
    conditions: {keeper-seconds: 3600, is-keeper-foreign: true}
    is-scripted: true
    script: [[15, kill-all, 50]]

# Shares change without a fault, so that few states have an exception.
- name: shares-one-by-one
  is-quick: true
  scenario: {controllers: [shares], script: [[100, stop, 1]]}

# Shares change during a handover, a crash and the expiry of all sessions.
- name: shares-through-failovers
  is-quick: true
  scenario: {controllers: [shares], script: [[40, stop, 1], [45, kill, 1], [65, kill-all, 40]]}

# A new leader computes a share before it knows the other Services of a name.
- name: shares-before-siblings
  violation: is listed beside another Service
  scenario:
    controllers: [shares]
    conditions: {takeover-seconds: 4}
    is-scripted: true
    script: [[10, stop, 1], [11, {user: replace-pods}, 0]]

# A rename needs capacity for both paths, so a share is not written in nearly full sessions.
- name: renames-need-capacity
  is-quick: true
  violation: the shares have not converged
  scenario:
    controllers: [shares]
    has-full-sessions: true
    is-scripted: true
    script: [[10, {user: {set-share: 75}}, 0], [20, {user: {set-share: 100}}, 0]]

# New pods get their weights while the pods that they replace still have theirs.
- name: reweights-in-any-order
  violation: above its share
  scenario:
    controllers: [shares]
    is-scripted: true
    # By then no pod waits for the base to warm up.
    script: [[400, {user: {set-share: 50}}, 0], [410, {user: replace-pods}, 0]]

# Without a provider that has no share, all shares grow until they add up to 100 %.
- name: scales-shares-up
  violation: above its share
  scenario: {controllers: [shares], is-scripted: true, script: [[10, {user: {set-share: 0}}, 0]]}

# A canary keeps its weights when the stable Service is scaled.
- name: ignores-sibling-change
  violation: the shares have not converged
  scenario: {controllers: [shares], is-scripted: true, script: [[10, {user: replace-pods}, 0]]}

# While the canary is written, the stable Service waits and seems to have other weights, so the canary is written again.
- name: forgets-waiting-sibling
  violation: is written in a loop
  scenario:
    controllers: [shares]
    is-scripted: true
    conditions: {has-old-multi: true}
    script: [[10, {user: {set-share: 1}}, 0]]

# A rule is deleted while it is read back after a lost connection.
- name: deletes-dirty-rules
  violation: a rule is deleted
  scenario: {controllers: [shares], is-scripted: true, script: [[10, reset, 1]]}

# A leader starts while the wall clock is ahead. After its correction, the Lease must change hands without a gap.
- name: corrected-clock
  is-quick: true
  scenario:
    controllers: [groups]
    is-scripted: true
    script: [[10, {clock-step: 120}, 0], [12, stop, 1], [25, {clock-step: -120}, 0], [30, {user: replace-leader}, 0]]

# An abort or a step changes nothing until a pod does.
- name: ignores-source-change
  violation: the release has not converged
  is-quick: true
  scenario: {controllers: [releases], script: [[40, stop, 1]]}

# The canary gets as many calls as any pod once its Rollout is deleted.
- name: forgets-table
  violation: above its
  scenario: {controllers: [releases], script: []}

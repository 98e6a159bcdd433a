# The reasons of Events and of the readiness gate's condition. tests/reference checks them against the code, and writes
# docs/reference/events.md.

services:
  - reason: NotGranted
    meaning: No rule grants the Service this name in this format.
    remedy: >-
      Use a name that begins with the namespace, such as `shop.orders`, or add the [rule](../concepts/rules.md) that the
      Event prints.
  - reason: BadAnnotation
    meaning: >-
      An annotation has an invalid value, or the Service has too many views. The last known good request stays
      published. A name with a semicolon is published as it is. On a pod, the Event is about `zoobridge.io/strict`.
      A `zoobridge.io/import` that [has no effect](../guides/import.md#use-a-name-in-your-own-namespace) only raises
      this Event.
    remedy: Correct the [annotation](annotations.md).
  - reason: UnknownAnnotation
    meaning: There is no such annotation below `zoobridge.io/`.
    remedy: Correct its name. The Event suggests the closest one.
  - reason: PortNotFound
    meaning: The Service has several TCP ports or none, or lacks the port that the annotation names.
    remedy: Set `zoobridge.io/port` to the name or `port` of a TCP port, not to its `targetPort`.
  - reason: AddressNotFound
    meaning: The Service has no address of the kind in `zoobridge.io/address`, such as a node port or a load balancer.
    remedy: Request another kind, or change the Service's type.
  - reason: AddressNotGranted
    meaning: No rule grants this kind of address. The endpoints of a Service without a selector are of kind `custom`.
    remedy: Add another rule for the name, with the kind in `addresses`.
  - reason: ParameterNotGranted
    meaning: >-
      No rule grants this Dubbo parameter, key of Spring metadata, `payload` or `uriSpec`. The Event says whether the
      parameter is omitted or the export withheld.
    remedy: Remove it, or add another rule for the name, with the parameter in `parameters`.
  - reason: ExportsUnknown
    meaning: >-
      The Service takes its [exports](../reference/exports.md) from pods, and the configuration does not enable that, or a pod
      has been ready for 30 s without a registration below the staging root. Its existing znodes stay. The Event says if
      the pod still registers itself.
    remedy: Set the key that the Event names, or make the pod register below the staging root with its IP address.
  - reason: RegistrationLost
    meaning: >-
      [Strict pods](../guides/exports.md#strict-pods) are ready, and have had no registration for 10 s. The Event says
      whether they are withdrawn, or held because most pods are affected.
    remedy: Unless you took them offline, check whether they hang or cannot reach ZooKeeper. Delete a pod to withdraw it at once.
  - reason: NotSelected
    meaning: >-
      As an Event on a pod: it is [strict](../guides/exports.md#strict-pods) and its containers are ready, but no published
      Service selects it. One Event stands for all pods that lack the same Service.
    remedy: Follow [ZoobridgePodsNotSelected](../runbook.md#zoobridgepodsnotselected).
  - reason: NotServed
    meaning: Callers [cannot find a running provider](../concepts/verdict.md). If there is no Service, one of the pods has the Event.
    remedy: Follow the message, or [ZoobridgeNotServed](../runbook.md#zoobridgenotserved).
  - reason: NotStrict
    meaning: >-
      A pod stays published without a registration, or its Dubbo 3 instance is not copied.
    remedy: Make the pods [strict](../guides/exports.md#strict-pods). Replace a pod that had lost its registration before it became strict.
  - reason: SelfRegistered
    meaning: An Event on a strict pod. It registers itself, so it follows neither readiness nor a share. Its gate opens only if its Service has no share.
    remedy: Correct the pod template, as for [Dubbo](../tutorials/dubbo.md) or [Spring Cloud](../tutorials/spring-cloud-migration.md).
  - reason: RegistrationDiffers
    meaning: >-
      The pods [differ from the other providers](../reference/manifest.md#comparison-with-other-providers) of their
      names, or a strict pod has a znode of its own. Or pods still register themselves, and consumers will see a
      difference when they stop.
    remedy: >-
      Follow the message. [`zoobridge manifest`](../reference/manifest.md) prints what matches the providers that register
      themselves.
  - reason: HostNotAllowed
    meaning: The host name is invalid, or resolves differently for each consumer, as `localhost` does.
    remedy: Use [another name](../guides/addresses.md#hostnames).
  - reason: Ipv6NotAllowed
    meaning: The Service has IPv6 addresses, which break Dubbo consumers older than 2.7.
    remedy: >-
      If you have no such consumers, set `zoobridge.io/dubbo-ipv6: "true"`.
  - reason: EndpointsIgnored
    meaning: Part of the Service's EndpointSlices is not published, such as slices that are no longer updated.
    remedy: Follow the Event. `kubectl get endpointslices -l kubernetes.io/service-name=NAME` lists the slices.
  - reason: Conflict
    meaning: Another Service, view or format uses the directory, or another client owns the znode.
    remedy: Use another name, or remove the other one.
  - reason: NameTaken
    meaning: Other clients registered instances under the name first.
    remedy: "Remove them, or grant the name with `shared: true`. `zoobridge verify` lists them as `foreign`."
  - reason: NameShared
    meaning: Other clients registered instances under the name later. The Service stays published.
    remedy: Nothing, or the same as for `NameTaken`.
  - reason: ListTooLong
    meaning: >-
      The znode names in the directory exceed 512 KiB. All are published, but at 1 MiB the Java client can no longer
      list them.
    remedy: Shorten the names, publish fewer endpoints under one name, or raise the consumers' `jute.maxbuffer`.
  - reason: Rejected
    meaning: >-
      ZooKeeper rejected the znode, usually because of an ACL or a quota; or the bridge cannot list the directory. The
      Event has the error.
    remedy: Grant the permission to the [bridge's identity](../guides/tls-sasl-acls.md), or raise the quota.
  - reason: OverBudget
    meaning: >-
      The Service or its namespace exceeds a [budget](../concepts/rules.md#budgets), or all sessions of the bridge are
      full. Existing znodes stay.
    remedy: >-
      Publish less, or raise the setting that the Event names. Keep the ensemble's `maxClientCnxns` above
      `sessions.limit`.
  - reason: Imported
    meaning: The Service was imported from ZooKeeper, and is never published there again.
    remedy: Remove its annotations.
  - reason: DeletionsHeld
    meaning: >-
      The [deletion guard](../concepts/deletion-guard.md) holds a mass withdrawal. Up to ten of the affected Services
      get the Event.
    remedy: Revert the cause, or run `zoobridge confirm` with the name of the hold.
  - reason: TrafficShareIgnored
    meaning: >-
      Some callers do not follow `zoobridge.io/traffic`. The message names the cause, such as a load balancer, a weight
      that the pods set themselves, an import of the name, or a format without shares.
    remedy: Follow the message before you raise the share.
  - reason: TrafficTakenOver
    meaning: The pods get more calls than `zoobridge.io/traffic` says, because a name has no provider without a share, and no older Service. With `zoobridge.io/split`, also because the revision that has the weight has no ready pod.
    remedy: Restore the other providers. If the move is complete, remove the annotation.
  - reason: SplitIgnored
    meaning: >-
      Calls do not follow the weights that `zoobridge.io/split` names. If the bridge cannot read them, as without the
      object, its CRD or the permission, the last weights stay.
    remedy: Follow the message. See [Release with Argo Rollouts or Flagger](../guides/rollouts.md).
  - reason: OtherProvidersNeeded
    meaning: >-
      The Service has a share, and its pods [cannot replace](#conditions-of-a-service) the providers of their application
      that register themselves.
    remedy: Keep those running. Let the pods provide what the message names, or extend the import that it names.
  - reason: TrafficShare
    meaning: The share that the pods get has changed, or the number of pods or of other providers, or the end of their warm-up.
    remedy: Nothing.
    type: Normal
  - reason: Published
    meaning: The Service is published for the first time or with a changed request, or nothing is refused any more.
    remedy: Nothing.
    type: Normal

imports:
  - reason: NotServed
    meaning: The Service has no ready endpoint, although [its name has a live provider](../concepts/verdict.md).
    remedy: Follow the message, or [ZoobridgeNotServed](../runbook.md#zoobridgenotserved).
  - reason: NotOurs
    meaning: A Service or `Endpoints` of that name exists, and does not belong to the bridge.
    remedy: "Rename or delete it, or [add the instances to it](../../crates/bridge/import/spec/imports.md#released-services)."
  - reason: HasSelector
    meaning: The imported Service was taken over or edited, and none of its ports matches some instances.
    remedy: Give a port the number of the instances as its `targetPort`, or the name of their protocol.
  - reason: NameTaken
    meaning: >-
      Two registries have a service of this name. The import in the label `zoobridge.io/import` keeps the Service while
      it has instances.
    remedy: "Nothing; or set `join: true` in both imports, or choose other names with `service`."
  - reason: ServiceAddress
    meaning: An instance is registered at the address of a Service, and kube-proxy does not forward twice.
    remedy: Register the pods instead of the Service.
  - reason: TooManyServices
    meaning: The import has reached `maxServices`.
    remedy: Raise it, or restrict `names`.
  - reason: TooManyEndpoints
    meaning: A Service has reached `maxEndpoints`, or has more than 100 different ports.
    remedy: Raise `maxEndpoints`, or restrict `ports`.
  - reason: Unreadable
    meaning: The znode is not an instance in the import's format, or belongs to an election and has no sequence number.
    remedy: Check `format` and `root`.
  - reason: NotPermitted
    meaning: An ACL prevents the bridge from reading the znode.
    remedy: Grant READ to the [bridge's identity](../guides/tls-sasl-acls.md).
  - reason: NotEphemeral
    meaning: The znode is persistent, so it outlives its provider.
    remedy: "If these providers are always available, set `staticInstances: true`."
  - reason: HostName
    meaning: The instance is registered with a host name, and the import does not resolve names, or DNS has no address for it.
    remedy: "Register a fully qualified name or an IP address, and remove `resolveNames: false` from the import."
  - reason: UnusableAddress
    meaning: The address is loopback, link-local, multicast or reserved.
    remedy: Let the provider register a routable address.
  - reason: AddressNotAllowed
    meaning: The address of an instance, of its host name, or of a published pod is outside `addresses`.
    remedy: Add its range, if pods may connect to it.
  - reason: PortNotAllowed
    meaning: The port is outside `ports`.
    remedy: Add the port.
  - reason: Rejected
    meaning: >-
      The API server rejected a write three times in a row, because of a quota, a webhook, a missing namespace, RBAC or
      a lack of cluster IPs.
    remedy: Fix the cause in the Event. The bridge retries with a backoff of up to 60 s.
  - reason: Reverted
    meaning: The same write was needed five times in a row, because a mutating webhook or a controller reverts it.
    remedy: Exempt imported Services from that webhook or controller.
  - reason: OtherBridge
    meaning: >-
      The Service or its EndpointSlices belong to another installation of the bridge, and cannot be
      [adopted](../../crates/bridge/import/spec/imports.md#services-of-another-bridge). If that one is gone, the endpoints are frozen.
    remedy: Stop the other bridge, and run the command in the Event. Or let the two import into different namespaces.
  - reason: EndpointsIncomplete
    meaning: The import writes `Endpoints`, but the Service has a selector, so they contain only its pods.
    remedy: First [publish the pods](../guides/import.md#move-a-provider-to-pods) through another Service. Then remove the selector and Kubernetes' slices.
  - reason: RuleNotEvaluated
    meaning: >-
      A [Dubbo rule](../guides/import.md#dubbo) is unreadable or cannot be applied to a Service, which may thus reach
      providers that consumers do not call.
    remedy: Correct the rule, or disable these providers. Let Dubbo callers use the registry.
  - reason: InstancesDiffer
    meaning: >-
      The ready instances of a Dubbo 3 application have different metadata revisions, so they may differ in interfaces,
      tags or weights.
    remedy: "Nothing during a rollout. Otherwise import the interfaces with `format: dubbo`."
  - reason: OnlyTagged
    meaning: Each available Dubbo provider has a tag. They stay ready, so that the Service is not empty.
    remedy: Nothing if the tags name sites. Otherwise start a provider without a tag, or disable the tagged ones.
  - reason: HeadlessDiffers
    meaning: The import's `headless` was changed after the Service was created.
    remedy: Delete the Service. The bridge creates it again.
  - reason: Renamed
    meaning: >-
      The Service has a new name, which the Event gives. The old name keeps following the instances for `keepFor`.
    remedy: Move clients to the new name.
  - reason: DeletionsHeld
    meaning: >-
      The [deletion guard](../concepts/deletion-guard.md) keeps endpoints after a mass loss of instances, or after a
      change of the import.
    remedy: Wait for the instances, revert the change, or run `zoobridge confirm import/NAME`.

bindings:
  - reason: ChangeReplaced
    meaning: Both sides changed a key, and one change overwrote the other.
    remedy: Run the command in the Event. If the overwritten value was right, set it again.
  - reason: ChangeUndone
    meaning: A write set a key back to its value from before the other side's last change, as `helm upgrade` may.
    remedy: If the undone value was right, put it into the manifest. The command in the Event shows it.
  - reason: Undecided
    meaning: Both sides changed a key and `wins` is `nobody`, or they differ since one side was re-created or restored.
    remedy: Make both sides equal, or follow the Event to let one side win.
  - reason: Recreated
    meaning: One side was deleted and created again.
    remedy: Nothing, unless another Event follows.
  - reason: Restored
    meaning: One side was replaced, or restored from a backup.
    remedy: Nothing, unless another Event follows.
  - reason: DeletionsHeld
    meaning: >-
      Most keys have disappeared from one side, and the [deletion guard](../concepts/deletion-guard.md) keeps them on
      the other. With `to-zookeeper`, no other change is written either.
    remedy: Restore them, or run the `kubectl annotate` command of the Event, or `zoobridge confirm binding/NAME`.
  - reason: Orphaned
    meaning: ZooKeeper was wiped or restored, and lacks a key of the ConfigMap.
    remedy: Create the znode, or delete the key.
  - reason: OtherWriter
    meaning: Another writer keeps reverting a key.
    remedy: Give both writers the same value, or stop one.
  - reason: Failing
    meaning: Four attempts in a row have failed, for example to write the history; or Kubernetes does not respond, or accepts no Event.
    remedy: Fix the cause in the Event. The bridge retries.
  - reason: NotGranted
    meaning: No rule grants the binding.
    remedy: Add the path to `bindings.paths` of a rule, and the name of a Secret to `bindings.secrets`.
  - reason: KeyNotGranted
    meaning: The rules grant the path, but not this key.
    remedy: Rename or delete the key, or add it to `bindings.keys` of a rule.
  - reason: BadAnnotation
    meaning: The label or an annotation of the ConfigMap is invalid or unknown, or its path is reserved.
    remedy: Correct the [annotation](annotations.md#configmaps).
  - reason: Overlap
    meaning: Another binding may write the same znodes, or already binds this ConfigMap.
    remedy: Use another path, or limit both bindings with `zoobridge.io/keys`.
  - reason: Superseded
    meaning: A new ConfigMap with the same `zoobridge.io/binding-name` has taken over. It is a warning if that has another path.
    remedy: To return to this ConfigMap, delete the others. To bind both, give each its own binding name.
    type: Normal
  - reason: Ambiguous
    meaning: It is [unclear](../guides/configmaps.md#hashed-names) which of the ConfigMaps with one binding name is meant.
    remedy: Delete all but one, or give each its own binding name. A former ConfigMap returns after 30 s.
  - reason: Restricted
    meaning: The ACL of a znode [withholds it](../../crates/bridge/bindings/spec/bindings.md#what-a-labelled-configmap-may-read) from labelled ConfigMaps.
    remedy: Exclude it with `zoobridge.io/keys`, or move the binding to the bridge's configuration.
  - reason: OverBudget
    meaning: The labelled ConfigMaps of the namespace would exceed `budgets.bindings`, so this one may not grow.
    remedy: Make it smaller, delete another one, or raise the budget.
  - reason: Unbound
    meaning: The binding has ended, for example because the label was removed. Both sides are left unchanged.
    remedy: Nothing. To resume, add the label again.
    type: Normal
  - reason: Missing
    meaning: One side does not exist, or the bridge may not read it.
    remedy: Follow the Event.
  - reason: KeyNotBound
    meaning: The binding leaves out a key or a znode, or a file that it expands is invalid.
    remedy: Correct the file, rename the key, or change the binding's `form`, `keys` or `expand`.
  - reason: TooLong
    meaning: >-
      A value exceeds 1,000,000 bytes, the ConfigMap would exceed 1 MiB, or the binding exceeds a
      [limit](limits.md#bindings).
    remedy: Shorten the value, or split the ConfigMap.
  - reason: Rejected
    meaning: Kubernetes or ZooKeeper rejected the write. The Event has the error.
    remedy: Grant the bridge the permission, or make the ConfigMap mutable.
  - reason: Withheld
    meaning: "`policy` does not allow the write."
    remedy: "Change the znode yourself, or set `policy: sync`."
  - reason: Exposed
    meaning: >-
      The ACL of a [Secret's](../guides/configmaps.md#secrets) znode is open to everybody, or has a reader that `acl` does not
      name.
    remedy: Change the ACL, or delete the znode.
  - reason: Synced
    meaning: Both sides are equal after a change, a problem or a new object. It counts the keys that only the destination has.
    remedy: Nothing.
    type: Normal

groups:
  - reason: Conflict
    meaning: Another client owns a znode with the member's name.
    remedy: Remove that znode. The bridge then creates its own.
  - reason: Rejected
    meaning: ZooKeeper rejected the member's znode.
    remedy: Grant the permission to the bridge's identity, or raise the quota.
  - reason: OverBudget
    meaning: All sessions of the bridge are full.
    remedy: Raise `sessions.limit`.

pods:
  - reason: WriteFailed
    meaning: >-
      On an application's pod: the API server keeps rejecting the update of its readiness gate. On the leader's pod:
      writes of the session Secret, or of the bridge's state in ZooKeeper, keep failing.
    remedy: >-
      Fix the cause in the Event, usually RBAC or an ACL; `zoobridge doctor` shows it too. The bridge retries with
      backoff.

conditions:
  - reason: Registered
    meaning: >-
      All znodes of the pod are in ZooKeeper, or it registers itself. The message begins with `published by the bridge` or
      `self-registered`. The first says beside how many other providers, or that there is none.
    remedy: Nothing, unless other providers were expected, or a self-registered pod [should have moved](../tutorials/dubbo.md#if-the-pods-are-not-published).
    type: "True"
  - reason: NotPublished
    meaning: >-
      Only other addresses than the pod's are published. Or nothing is, and the pod is a preview or is
      [not strict](../reference/exports.md#pods-that-are-not-strict).
    remedy: Nothing, unless the pod should be published.
    type: "True"
  - reason: NotSelected
    meaning: The pod is [strict](../guides/exports.md#strict-pods), and no Service that requests publication selects it, or not the one that its label `zoobridge.io/service` names.
    remedy: Create the Service, or correct the pod's labels. A [preview](../guides/exports.md#blue-green-releases) needs neither.
    type: "False"
  - reason: LacksNames
    meaning: The pod is published, but has not registered a name that all ready pods of its Service have.
    remedy: Nothing. The gate opens when the pod has the name, or [after a minute](../guides/exports.md#gates-and-verify).
    type: "False"
  - reason: Refused
    meaning: >-
      The znodes cannot be written, for example because the annotations have never been valid, or another client owns
      the znode. Or the pod's own [exports](../guides/exports.md#gates-and-verify) are unknown or withheld, or a strict pod
      exports a name that is neither published nor optional, or its load balancer has no address.
    remedy: Follow the message, and the Event on the Service.
    type: "False"
service_conditions:
  - reason: Published
    meaning: All ready endpoints are published as requested. At 0 %, they need no znodes.
    remedy: Nothing.
    type: "True"
  - reason: Applied0 … Applied100
    meaning: >-
      The znodes have the share or the weight that this percentage requests; for Spring Cloud, a step within it. The message has the
      result, the end of a warm-up, and a cause if some callers ignore the share.
    remedy: Nothing.
    type: "True"
  - reason: AllOffered
    meaning: The published pods offer all that the other providers do.
    remedy: At 100 %, you can stop those.
    type: "True"
  - reason: NoOtherProviders
    meaning: No provider of the application registers itself.
    remedy: If you expect some, compare their application name and their root with those of the pods.
    type: "True"
  - reason: NoEndpoints
    meaning: No ready endpoint is published, or a new revision has a weight and no such pod.
    remedy: Check that pods are ready, and the Events of the Service.
    type: "False"
  - reason: FirstRevision
    meaning: >-
      The Service is new or was created again, so no release has tried its stable pods, and they
      [get no calls](../guides/rollouts.md#move-from-vms) beside other providers.
    remedy: Release another revision. If the pods have served before, set `zoobridge.io/traffic` to `100%`, and remove it once it applies.
    type: "False"
  - reason: NotWritten
    meaning: ZooKeeper lacks znodes of ready endpoints.
    remedy: If it lasts, check the bridge and ZooKeeper.
    type: "False"
  - reason: Searching
    meaning: The share or the other providers have changed, and the search of the registry has not finished.
    remedy: Wait.
    type: Unknown
  - reason: SearchIncomplete
    meaning: >-
      An ACL hides a part of the registry. Or other providers register only a Dubbo instance, whose revision no pod has, so
      their interfaces are unknown.
    remedy: Let the bridge read the whole registry, or compare the interfaces yourself.
    type: Unknown
  - reason: RoutingRules
    meaning: A route or a tag rule applies to the other providers. Its effect depends on the call, so the bridge cannot evaluate it.
    remedy: Check that the rule sends no call only to those providers, as by their addresses. Then you can stop them.
    type: Unknown

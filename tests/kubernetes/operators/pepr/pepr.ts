// A Pepr module that keeps two Ingresses from having the same host.
import { a, Capability, PeprModule } from "pepr";

import settings from "./package.json";

const hosts = new Capability({ name: "hosts", description: settings.description });
const { When, Store } = hosts;

const hostsOf = (ingress: a.Ingress) => (ingress.spec?.rules ?? []).flatMap(rule => rule.host ?? []);

When(a.Ingress)
  .IsCreated()
  .Mutate(request => {
    request.SetAnnotation("example.h9s.io/creator", request.Request.userInfo.username);
  })
  .Validate(request => {
    const taken = hostsOf(request.Raw).find(host => Store.getItem(host));
    return taken ? request.Deny(`${taken} belongs to ${Store.getItem(taken)}`) : request.Approve();
  })
  // The watcher's pod writes the store, a custom resource. The webhooks' pods watch it.
  .Watch(ingress => {
    for (const host of hostsOf(ingress)) Store.setItem(host, ingress.metadata.name);
  });

new PeprModule(settings, [hosts]);

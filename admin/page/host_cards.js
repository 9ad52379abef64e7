
// ---- A card for this host, and for each one with which it shares groups ----

function newCard(id) {
  const card = {
    role: make("span", "", "role"), leads: make("span"), share: make("progress"), about: make("p", "", "soft"),
    buttons: make("div", memberButtons(id), "buttons"),
  };
  card.element = make("article", [
    make("div", [make("h2", id), card.role], "title"), make("label", [card.leads, card.share]), card.buttons, card.about,
  ]);
  card.element.dataset.id = id;
  return card;
}

function showHosts({ own, summary }) {
  const hosts = [own, ...own.peers ?? []], leaders = mapOf(summary.leaders), unready = mapOf(summary.unready);
  arrangeCards(hosts.map(host => host.id).sort());
  for (const { id, absent, draining } of hosts) {
    const card = cards.get(id), led = leaders.get(id) ?? 0;
    card.element.className = "panel member";
    card.element.classList.toggle("down", !!absent);
    card.element.classList.toggle("unready", unready.has(id));
    card.element.style.setProperty("--tone", absent ? "transparent" : draining || unready.has(id) ? "var(--candidate)" : "var(--good)");
    setText(card.role, absent ? "✕ no answer" : listed(id === own.id ? "this host" : "answers", draining && "draining"));
    setText(card.leads, `leads ${number(led)} of these groups`);
    card.share.value = led / Math.max(1, own.groups);
    setText(card.about, id === own.id ? listed(usageText(own), copiesText(summary.copies ?? {})) : "");
  }
  setText(byId("readiness"), unready.has(own.id) ? `${own.id} is not ready · ${unready.get(own.id)}` : ""); // too long for a card
}

const usageText = own => listed(
  `${bytes(own.memory_bytes)} of entries in memory`, `${bytes(own.log_bytes)} in the log`, own.disk_bytes && `${bytes(own.disk_free_bytes ?? 0)} free`);

const copiesText = ({ witnesses, witness_bytes, retaining, retention_lost }) => listed(
  witnesses && `witness of ${number(witnesses)}, keeps ${bytes(witness_bytes ?? 0)}`,
  retaining && `retains entries of ${number(retaining)}`, retention_lost && `has lost those of ${number(retention_lost)}`);

const memberButtons = actionButtons;

function headerButtons() {
  fill(byId("replica"), ...options.allow_changes ? replicaButtons() : []);
  showFleetOptions();
  const drain = button("drain", "", { change: () => post("drain"), obstacle: ({ own }) => own.draining && "It is draining already." });
  drain.append(" ", make("small", "", "soft"));
  const undrain = button("undrain", "", {
    change: () => request("drain", { method: "DELETE" }), obstacle: ({ own }) => !own.draining && "It is not draining.",
  });
  return [...actionButtons(""), drain, undrain];
}

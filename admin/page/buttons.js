
// ---- Buttons, and the notice that reports the outcome of the last one ----

const cards = new Map(); // by member or host
const obstacles = new WeakMap(); // by button: a function that takes a sample and returns why the button is off, if it is

// arrangeCards keeps a card for each of the sorted ids, and no other.
function arrangeCards(ids) {
  for (const [id, card] of cards) {
    if (ids.includes(id)) continue;
    if (card.element.contains(byId("notice"))) byId("below").append(byId("notice"));
    card.element.remove();
    cards.delete(id);
  }
  ids.forEach((id, n) => {
    const list = byId("members");
    if (!cards.has(id)) list.insertBefore(cards.set(id, newCard(id)).get(id).element, list.children[n] ?? null);
  });
}

// notify shows a notice in the card of member id, or else below the header. There it is near the button and
// covers nothing.
function notify(id, words, tone) {
  const notice = byId("notice");
  (cards.get(id)?.element ?? byId("below")).append(notice);
  notice.className = tone;
  notice.hidden = false;
  setText(byId("outcome"), words);
}

const cancelled = new Error("cancelled");

// perform runs a change, which may return the text and the tone of its notice. It passes the change a function that
// asks a question, and throws unless the user agrees. Questions and notices name the group, if there is one.
async function perform(element, name, id, change, group = options.group) {
  if (element.ariaBusy === "true") return;
  const label = group ? `group ${group}: ${name}` : name;
  const ask = question => { if (!confirm(printable(group ? `Group ${group}: ${question}` : question))) throw cancelled; };
  element.ariaBusy = "true";
  notify(id, `${label}: waiting…`, "pending");
  try {
    const { words = "done", tone = "done" } = await change(ask, group) ?? {};
    notify(id, `${label}: ${words}`, tone);
  } catch (error) {
    notify(id, `${label}: ${failureText(error)}`, error === cancelled ? "cancelled" : "failed");
  }
  element.ariaBusy = "false";
}

function failureText(error) {
  const isFromProxy = error.status >= 500 && !error.code;
  if (error instanceof TypeError || isFromProxy) return `the connection failed, so the outcome is unknown (${error.message}).`;
  if (error.code !== "not_leader") return error.message;
  return `this node does not lead, and nothing has changed. Use the page of ${latest.leader?.id ?? "the leader"}, or set Config.ForwardAll.`;
}

// button returns a button for the member id, or for the cluster if id is empty. On a host, group returns the group that it is for.
function button(name, id, { change, obstacle, group }) {
  const element = make("button", name), label = element.ariaLabel = printable(`${name} ${id}`.trim());
  obstacles.set(element, obstacle);
  element.onclick = () => { if (element.ariaDisabled !== "true") perform(element, label, id, change, group?.()); };
  return element;
}

// showButtons turns off the buttons that cannot work. The attribute "disabled" would drop the focus.
function showButtons() {
  for (const element of document.querySelectorAll(".buttons button")) {
    const obstacle = connected ? obstacles.get(element)?.(latest) : "The serving node does not answer.";
    element.ariaDisabled = String(!!obstacle);
    element.title = obstacle || "";
  }
  for (const name of document.querySelectorAll("#actions small")) setText(name, latest?.own?.id ?? "");
}

const post = (path, body) => request(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

function actionButtons(id) {
  const query = id && "?member=" + encodeURIComponent(id);
  return (options.actions ?? []).filter(a => !!a.for_member === !!id).map(a => button(a.name, id, {
    change(ask) {
      if (a.confirm) ask(id ? `${id}: ${a.confirm}` : a.confirm);
      return post("actions/" + encodeURIComponent(a.name) + query);
    },
    obstacle: sample => sample.disabled.get(a.name)?.includes(id) && (a.hint ?? "This does not apply at present."),
  }));
}

function showOptions(fresh) {
  if (JSON.stringify(fresh) === JSON.stringify(options)) return;
  options = fresh;
  for (const [id, card] of cards) fill(card.buttons, ...memberButtons(id));
  const buttons = headerButtons();
  fill(byId("actions"), ...(options.allow_changes ? buttons : []));
  showButtons();
}

byId("dismiss").onclick = () => { byId("notice").hidden = true; };

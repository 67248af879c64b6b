// Access: users, roles and permissions. A user without the root role sees only their own permissions.

import { call } from "../api.js";
import { dialog } from "../dialogs.js";
import { fill, h } from "../dom.js";
import { grantRange } from "../prefixes.js";
import { reload } from "../routes.js";
import {
  badge,
  card,
  empty,
  failure,
  field,
  form,
  heading,
  input,
  notice,
  select,
  table,
  toast,
  writeButton,
} from "../widgets.js";

const ACCESS = { read: "Read", write: "Write", readwrite: "Read and write" };
const SCOPES = { prefix: "All keys with this prefix", key: "Only this key", range: "A range from this key", all: "All keys" };
const ROOT_ONLY = "Only users with the root role can see other users and their roles.";
const AUTH_OFF = "Authentication is off, so every client may read and write.";

const accessBadge = ({ read, write }) =>
  badge([read && "read", write && "write"].filter(Boolean).join(", "), write ? "warn" : "good");

export async function accessView(_, signal) {
  const top = heading("Access", "Users, roles and permissions");
  const rights = await call("rights", {}, signal);
  if (!rights.is_root) {
    const columns = [
      ["Keys", grantRange],
      ["Access", accessBadge],
      ["Role", (grant) => grant.role],
    ];
    return [top, notice("accent", ROOT_ONLY), card("Your permissions", null, table(columns, rights.grants))];
  }
  const { auth_enabled, users, roles } = await call("accounts", {}, signal);
  const answer = h("div", { role: "status" });
  return [
    top,
    !auth_enabled && notice("warn", [AUTH_OFF, " To turn it on, run ", h("code", "etcdctl auth enable"), "."]),
    usersCard(Object.entries(users), Object.keys(roles)),
    rolesCard(Object.entries(roles), Object.entries(users)),
    card(
      "Who may read a key?",
      null,
      form(
        ".toolbar.padded",
        ({ key }) => fill(answer, whoMay(key, signal)),
        field("Key to check", input("key", "", { type: "search", required: true })),
        h("button", "Check"),
      ),
      answer,
    ),
  ];
}

/** An element that lists the users who may read or write `key`. */
export function whoMay(key, signal) {
  const place = h("div");
  const columns = [
    ["User", ({ user, roles }) => [user, h("small", `as ${roles.join(", ")}`)]],
    ["Access", accessBadge, ".number"],
  ];
  call("who_may", { key }, signal).then(
    ({ auth_enabled, users }) => fill(place, auth_enabled ? table(columns, users) : h("p.padded.muted", AUTH_OFF)),
    (error) => fill(place, error.kind === "denied" ? h("p.padded.muted", ROOT_ONLY) : failure(error)),
  );
  return place;
}

async function apply(action, parameters) {
  await call(action, parameters);
  toast("Access changed");
  reload();
}

/** A button that asks before it deletes or revokes. */
function removal(verb, what, consequence, action, parameters) {
  const label = `${verb} ${what}`;
  const ask = () =>
    dialog({
      title: `${label}?`,
      content: h("p", consequence),
      confirm: verb,
      danger: true,
      run: () => apply(action, parameters),
    });
  return verb === "Delete"
    ? writeButton(verb, ask, { look: ".quiet.danger", label })
    : writeButton("", ask, { look: ".quiet.muted", symbol: "remove", label });
}

function usersCard(users, allRoles) {
  const held = (user, role) =>
    h(
      "span",
      badge(role, "accent"),
      removal("Revoke", `role ${role} from ${user}`, "The user loses the role's permissions.", "revoke_role", {
        user,
        role,
      }),
    );
  const actions = ([user, roles]) =>
    h(
      "div.row.end",
      writeButton(
        "Grant role",
        () =>
          grantRole(
            user,
            [...allRoles, "root"].filter((role) => !roles.includes(role)),
          ),
        { look: ".quiet" },
      ),
      writeButton("Set password", () => setPassword(user), { look: ".quiet" }),
      removal("Delete", `user ${user}`, "Clients that sign in as this user stop working.", "delete_user", { user }),
    );
  const columns = [
    ["User", ([user]) => h("b", user)],
    [
      "Roles",
      ([user, roles]) =>
        h(
          "div.row",
          roles.map((role) => held(user, role)),
        ),
    ],
    ["", actions],
  ];
  return card(
    "Users",
    writeButton("New user", addUser, { symbol: "add" }),
    users.length ? table(columns, users, ".stacked") : empty("There are no users."),
  );
}

function rolesCard(roles, users) {
  function losers(role) {
    const names = users.filter(([, held]) => held.includes(role)).map(([user]) => user);
    return names.length ? `Users with this role: ${names.join(", ")}.` : "No user has this role.";
  }
  function permission(grant) {
    const { role, key, range_end: end } = grant;
    const what = `${grant.prefix === "" ? "all keys" : key} from role ${role}`;
    const consequence = ["The role loses ", accessBadge(grant), " on ", grantRange(grant), ". ", losers(role)];
    return h(
      "div.row",
      accessBadge(grant),
      grantRange(grant),
      removal("Revoke", what, consequence, "revoke_permission", { role, key, end }),
    );
  }
  const actions = ([role]) =>
    h(
      "div.row.end",
      role !== "root" && writeButton("Grant permission", () => grantPermission(role), { look: ".quiet" }),
      removal("Delete", `role ${role}`, `Its users lose its permissions. ${losers(role)}`, "delete_role", { role }),
    );
  const columns = [
    ["Role", ([role]) => h("b", role)],
    ["Permissions", ([role, grants]) => h("div", role === "root" ? "Everything" : grants.map(permission))],
    ["", actions],
  ];
  return card(
    "Roles",
    writeButton("New role", addRole, { symbol: "add" }),
    roles.length ? table(columns, roles, ".stacked") : empty("There are no roles."),
  );
}

function passwordFields(required, hint) {
  const oninput = () => again.setCustomValidity(first.value === again.value ? "" : "The passwords differ.");
  const attributes = { type: "password", autocomplete: "new-password", required, oninput };
  const [first, again] = [input("password", "", attributes), input(null, "", attributes)];
  return [field("Password", first, `At most 72 bytes. ${hint}`), field("Password again", again)];
}

const addUser = () =>
  dialog({
    title: "New user",
    content: [
      field("Name", input("user", "", { required: true })),
      passwordFields(false, "Leave it empty for a user who signs in with a client certificate."),
    ],
    confirm: "Create",
    run: (values) => apply("add_user", values),
  });

const setPassword = (user) =>
  dialog({
    title: `Set the password of ${user}`,
    content: passwordFields(true, "If you are signed in with the old one, restart etcdctl ui afterwards."),
    confirm: "Save",
    async run({ password }) {
      if (await call("change_password", { user, password })) return toast(`${user} can log in with the new password`);
      const why =
        "No login could be tried, which needs authentication to be on. " +
        "Go etcd ignores the password of a user that was created without one.";
      dialog({ title: `The password of ${user} is not verified`, content: notice("warn", why) });
    },
  });

function grantRole(user, roles) {
  if (!roles.length) return toast(`${user} already has every role.`);
  const options = { "": "Choose a role", ...Object.fromEntries(roles.map((role) => [role, role])) };
  dialog({
    title: `Grant a role to ${user}`,
    content: field("Role", Object.assign(select("role", options, ""), { required: true })),
    confirm: "Grant",
    run: ({ role }) => apply("grant_role", { user, role }),
  });
}

const addRole = () =>
  dialog({
    title: "New role",
    content: field("Name", input("role", "", { required: true })),
    confirm: "Create",
    run: (values) => apply("add_role", values),
  });

function grantPermission(role) {
  const key = input("key", "", { required: true });
  const end = input("end", "", { required: true, disabled: true });
  const keyField = field("Key or prefix", key);
  const endField = Object.assign(field("End of the range", end, "This key is not included."), { hidden: true });
  const scope = select("scope", SCOPES);
  scope.onchange = () => {
    keyField.hidden = key.disabled = scope.value === "all";
    endField.hidden = end.disabled = scope.value !== "range";
  };
  dialog({
    title: `Grant a permission to ${role}`,
    content: [
      keyField,
      field("Covers", scope),
      endField,
      field("Access", select("access", ACCESS), "It replaces the access that the role has for exactly these keys."),
    ],
    confirm: "Grant",
    run: (values) => apply("grant_permission", { role, ...values }),
  });
}

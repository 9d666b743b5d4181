//! The lines of `auth.applications_file`, and the part of the tree that they give to a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::auth::AuthId;
use crate::machine::{Network, parse_address};

/// The part of the tree that a connection may use. ACLs apply within it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    #[default]
    Tree,
    /// The subtrees of the top-level znodes with these names. Empty if the client has no line.
    Subtrees(Arc<BTreeSet<Box<str>>>),
}

impl Scope {
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Subtrees(names) if names.is_empty())
    }

    /// Returns whether a path is in the scope. The tree resolves neither `..` nor `//`, so the first name decides.
    pub fn contains(&self, path: &str) -> bool {
        let Self::Subtrees(names) = self else { return true };
        let top = path.strip_prefix('/').and_then(|rest| rest.split('/').next());
        top.is_some_and(|name| names.contains(name))
    }

    /// Returns whether every path of `other` is in the scope.
    pub fn includes(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tree, _) => true,
            (Self::Subtrees(_), Self::Tree) => false,
            (Self::Subtrees(names), Self::Subtrees(others)) => names.is_superset(others),
        }
    }

    fn extend(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::Tree, _) => {}
            (Self::Subtrees(names), Self::Subtrees(more)) if !names.is_empty() => {
                Arc::make_mut(names).extend(more.iter().cloned());
            }
            // The connections of one application share their names.
            _ => *self = other.clone(),
        }
    }
}

/// The scope of each listed identity.
#[derive(Debug)]
pub struct Applications {
    everyone: Scope,
    networks: Vec<(Network, Scope)>,
    logins: BTreeMap<AuthId, Scope>,
}

impl Default for Applications {
    /// Returns the rules of an empty file, which admit nobody.
    fn default() -> Self {
        let everyone = Scope::Subtrees(Arc::default());
        Self { everyone, networks: Vec::new(), logins: BTreeMap::new() }
    }
}

impl Applications {
    /// Adds a line, whose `znode` is `/` or a top-level znode. Returns false if its `ip` ID is invalid.
    pub fn add(&mut self, znode: &str, identity: AuthId) -> bool {
        let scope = match znode.trim_start_matches('/') {
            "" => Scope::Tree,
            name => Scope::Subtrees(Arc::new([name.into()].into())),
        };
        match &*identity.scheme {
            "world" => self.everyone.extend(&scope),
            "ip" => match Network::parse(&identity.id) {
                Some(network) => self.networks.push((network, scope)),
                None => return false,
            },
            _ => self.logins.entry(identity).or_insert_with(|| scope.clone()).extend(&scope),
        }
        true
    }

    /// Returns the identities that have a line, other than `world` and `ip` ones.
    pub fn logins(&self) -> impl Iterator<Item = &AuthId> {
        self.logins.keys()
    }

    pub fn has_login(&self, identity: &AuthId) -> bool {
        self.logins.contains_key(identity)
    }

    /// Returns the union of the lines that apply to a client.
    pub fn scope_of<'a>(
        &self,
        address: &str,
        identities: impl Iterator<Item = &'a AuthId>,
    ) -> Scope {
        let own = parse_address(address);
        let networks = self.networks.iter();
        let by_address =
            networks.filter(|(network, _)| own.is_some_and(|own| network.contains(own)));
        let by_login = identities.filter_map(|identity| self.logins.get(identity));
        let mut scope = self.everyone.clone();
        for more in by_address.map(|(_, scope)| scope).chain(by_login) {
            scope.extend(more);
        }
        scope
    }
}

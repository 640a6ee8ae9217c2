//! The tokens and members that the bootstrap node remembers, and the rules for adding to them.

use super::checks::check_joiner;
use super::{AuthorityError, Member, new_node, refused};
use crate::admission::end_ms;
use crate::checksummed;
use crate::entries;
use crate::file::{self, FileError, Kind, Secrecy};
use crate::token::JoinToken;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::authority::{Authority as CertificateAuthority, TOKEN_HALF};
use ringfort_wire::environment::Environment;
use ringfort_wire::join::SecretDigest;
use ringfort_wire::message::{JoinRequest, Role};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

const FORMAT_VERSION: u8 = 1;
/// The format in which a code follows the state.
const FORMAT_VERSION_CODED: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Token {
    pub(super) hash: [u8; 32],
    role: Role,
    pub(super) used_by: Option<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) cluster: ClusterId,
    pub(super) nodes: u16,
    pub(super) replicas: u8,
    pub(super) partitions: u32,
    pub(super) bootstrap: NodeId,
    pub(super) admin_token_hash: [u8; 32],
    pub(super) authority_sha256: [u8; 32],
    pub(super) tokens: Vec<Token>,
    pub(super) members: Vec<Member>,
    #[serde(skip)]
    pub(super) code: Option<Code>,
}

#[cfg(test)]
ringfort_pins::pin!("file-authority", types: [State, Code]);

impl State {
    pub(super) fn nodes_joined(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(|member| member.role == Role::Node)
    }

    /// The nodes that form the first layout, once all have joined. Only the first ones count: others may join later, and
    /// forming the layout again must give the same result.
    pub(super) fn layout_members(&self) -> Option<Vec<&Member>> {
        let wanted = usize::from(self.nodes);
        let first: Vec<&Member> = self.nodes_joined().take(wanted).collect();
        let is_complete = first.len() == wanted && first.iter().all(|node| !node.disks.is_empty());
        is_complete.then_some(first)
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.nodes_joined()
            .map(|node| node.address.clone())
            .collect()
    }

    pub(super) fn draw_token(
        &mut self,
        role: Role,
        certificates: &CertificateAuthority,
        environment: &Environment,
        valid_for: Duration,
    ) -> JoinToken {
        let mut secret = [0; 32];
        environment.fill(&mut secret);
        // Its other half stays random: with a tag there, other holders of the authority would accept the token too.
        if let Some(half) = secret.first_chunk_mut::<TOKEN_HALF>() {
            certificates.write_end(half, end_ms(environment, valid_for));
        }
        self.tokens.push(Token {
            hash: SecretDigest::of(&secret).0,
            role,
            used_by: None,
        });
        let bootstrap = self.members.iter().find(|node| node.id == self.bootstrap);
        JoinToken {
            cluster: self.cluster,
            role,
            secret,
            authority_sha256: self.authority_sha256,
            addresses: bootstrap
                .map(|node| node.address.clone())
                .into_iter()
                .collect(),
        }
    }

    /// Until there is a layout, allows no more nodes than it waits for.
    pub(super) fn check_room(&self) -> Result<(), AuthorityError> {
        if self.nodes_joined().count() >= usize::from(self.nodes) {
            return refused(format!(
                "all {} nodes that this cluster was created for have joined, but its layout has not formed yet: start the \
                 first node, then add more nodes",
                self.nodes
            ));
        }
        Ok(())
    }

    /// Checks a request and admits the joiner.
    pub(super) fn admit(
        &mut self,
        request: &JoinRequest,
        key_digest: [u8; 32],
        layout: Option<&Layout>,
    ) -> Result<(), AuthorityError> {
        let known = |token: &&mut Token| SecretDigest(token.hash).is_of(&request.secret);
        let Some(token) = self.tokens.iter_mut().find(known) else {
            return refused(
                "the token is not from this cluster: use one from `ringfort cluster init` or `ringfort cluster token`",
            );
        };
        if token.role != request.role {
            return refused(match token.role {
                Role::Node => "the token is for a storage node: start it with `ringfort node`",
                Role::Gateway => "the token is for a gateway: start it with `ringfort gateway`",
            });
        }
        match token.used_by {
            Some(user) if user != request.id => {
                return refused(
                    "the token has already been used, and admits only one process: create another one with `ringfort \
                     cluster token`",
                );
            }
            Some(_) => {}
            None => token.used_by = Some(request.id),
        }
        let joiner = Member {
            id: request.id,
            role: request.role,
            name: request.name.clone(),
            address: request.address.clone(),
            zone: request.zone.clone(),
            disks: request.disks.clone(),
            key_digest,
        };
        self.take_in(joiner, layout)
    }

    fn take_in(&mut self, joiner: Member, layout: Option<&Layout>) -> Result<(), AuthorityError> {
        if joiner.role == Role::Node {
            check_joiner(&joiner.name, &joiner.address, &joiner.zone, &joiner.disks)
                .or_else(refused)?;
        }
        if let Some(known) = self
            .members
            .iter()
            .position(|member| member.id == joiner.id)
        {
            // It crashed between our answer and its own fsync, or lost the answer. What the layout is formed from
            // must stay as it was.
            if self.members[known] == joiner {
                return Ok(());
            }
            return refused(
                "this folder has already tried to join with another key, name, address, zone or disks: start it with the \
                 same ones",
            );
        }
        if let Some(layout) = layout {
            // Other nodes admit members too, and those are unknown here.
            entries::check_id_is_free(layout, joiner.id).map_err(AuthorityError::Refused)?;
        }
        if joiner.role == Role::Node {
            let new = new_node(&joiner);
            for node in self.nodes_joined() {
                let disks = node.disks.iter().map(|(id, _)| *id);
                entries::check_unlike(&new, &node.name, &node.address, disks).or_else(refused)?;
            }
            match layout {
                None => self.check_room()?,
                // Only the layout knows the disks that were added later.
                Some(layout) => {
                    entries::check_unlike_others(layout, &new).map_err(AuthorityError::Refused)?
                }
            }
        }
        self.members.push(joiner);
        Ok(())
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), FileError> {
        let (version, body) = match self.code {
            None => (FORMAT_VERSION, postcard::to_vec(self)),
            Some(code) => (FORMAT_VERSION_CODED, postcard::to_vec(&(self, code))),
        };
        let framed = file::frame(
            Kind::Authority,
            version,
            &body.expect("the state is plain data"),
        );
        checksummed::write(path, &framed, Secrecy::Secret)
    }

    pub(super) fn decode(path: &Path, bytes: &[u8]) -> Result<Self, FileError> {
        let (version, body) =
            file::unframe(Kind::Authority, bytes).map_err(|why| file::damaged(path, why))?;
        let state = match version {
            FORMAT_VERSION => postcard::from_bytes(body),
            FORMAT_VERSION_CODED => postcard::from_bytes(body).map(|(state, code)| Self {
                code: Some(code),
                ..state
            }),
            _ => {
                let why = format!("this release does not support its format version {version}");
                return Err(file::damaged(path, why));
            }
        };
        state.map_err(|error| file::damaged(path, error.to_string()))
    }
}

//! The values that Ringfort stores in rows, and their encoding. No IO.

pub mod access_list;
pub mod alias;
mod body_place;
pub mod catalog;
pub mod compressed;
pub mod damage;
pub mod data_key;
pub mod event;
pub mod extensions;
pub mod form;
pub mod fragment;
pub mod history_gaps;
pub mod id;
pub mod labels;
pub mod locks;
pub mod lost;
pub mod manifest;
pub mod merge;
mod overrides;
pub mod part_digests;
pub mod rewrites;
pub mod sealed;
pub mod stamp;
pub mod tier;
pub mod versions;

#[cfg(test)]
mod tests {
    mod pins;
}

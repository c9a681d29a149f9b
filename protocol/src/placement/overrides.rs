//! The sites of a tag override, and the order of overlapping ones.
//!
//! An exact name in a selector stands for one machine. Sites of 0.6.0 go by the text alone, so an authority also rewrites
//! that when the machine is renamed or removed.

use std::collections::{BTreeMap, BTreeSet};

use super::sites::{PlacedSite, SiteTerms};
use crate::identity::NodeKey;
use crate::record::governed::TagOverride;

/// The override of one tag that applies at a site. One with the site's exact name wins, then the higher priority, then
/// a hold, then the later name. An authority that has not heard of a hold accepts any canary, so the canaries that
/// [yield](TagOverride::yields) do not count where a hold selects the site.
#[must_use]
pub fn override_at<'a>(overrides: &'a [TagOverride], site: &PlacedSite) -> Option<&'a TagOverride> {
    let selects = |it: &&TagOverride| {
        it.sites.split(',').filter_map(SiteTerms::parse).any(|terms| terms.selects_among(site, &it.nodes))
    };
    let names = |it: &TagOverride| {
        let means_site = |name: &str| it.nodes.get(name).map_or(name == site.name, |node| *node == site.key);
        it.sites.split(',').map(str::trim).any(means_site)
    };
    let is_held = overrides.iter().filter(|it| it.hold).any(|it| selects(&it));
    let candidates = overrides.iter().filter(selects).filter(|it| it.hold || !(it.yields && is_held));
    candidates.max_by_key(|&it| (names(it), it.priority, it.hold, &it.name, it.id))
}

/// The conditions of a selector that are about the name of a site.
fn names_in(selector: &str) -> impl Iterator<Item = &str> {
    selector.split([',', '&']).map(str::trim).filter(|term| !term.contains('='))
}

/// Ties each exact name of an override to the member that has it now. Other names keep their machines.
pub fn bind_names(item: &mut TagOverride, members: &[PlacedSite]) {
    let node_of = |name: &str| {
        let mut named = members.iter().filter(|site| site.name == name);
        match (named.next(), named.next()) {
            (Some(site), None) => Some(site.key),
            // Two authorities can give out one name while they are apart.
            (Some(_), Some(_)) | (None, _) => item.nodes.get(name).copied(),
        }
    };
    let nodes = names_in(&item.sites).filter_map(|name| Some((name.to_owned(), node_of(name)?))).collect();
    item.nodes = nodes;
}

/// An override in which the exact name `old` is replaced by each of `new`, which then stand for `node`. Without any,
/// the selectors with that name are left out, and `sites` may become empty.
#[must_use]
pub fn with_names(item: &TagOverride, old: &str, new: &[&str], node: NodeKey) -> TagOverride {
    let mut selectors: Vec<String> = Vec::new();
    for selector in item.sites.split(',').map(str::trim) {
        if names_in(selector).all(|name| name != old) {
            selectors.push(selector.to_owned());
            continue;
        }
        for name in new {
            let terms = selector.split('&').map(str::trim).map(|term| if term == old { *name } else { term });
            selectors.push(Vec::from_iter(terms).join("&"));
        }
    }
    let mut seen = BTreeSet::new();
    selectors.retain(|selector| seen.insert(selector.clone()));
    let sites = selectors.join(",");
    let mut nodes: BTreeMap<_, _> = item.nodes.clone();
    nodes.extend(new.iter().map(|name| ((*name).to_owned(), node)));
    nodes.retain(|name, _| names_in(&sites).any(|it| it == name));
    TagOverride { sites, nodes, ..item.clone() }
}

/// The exact names and the patterns of names in an override's selector, each with its machine if it has one.
pub fn named_sites(item: &TagOverride) -> impl Iterator<Item = (&str, Option<NodeKey>)> {
    names_in(&item.sites).map(|name| (name, item.nodes.get(name).copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(name: &str, key: u8) -> PlacedSite {
        let labels = BTreeMap::from([("tier".to_owned(), "store".to_owned())]).into();
        PlacedSite { key: NodeKey([key; 32]), name: name.into(), labels, absent: false, ranks_last: false }
    }

    fn bound(sites: &str) -> TagOverride {
        let mut item = TagOverride { sites: sites.into(), ..TagOverride::default() };
        bind_names(&mut item, &[site("shop", 1), site("van", 2)]);
        item
    }

    #[test]
    fn an_exact_name_selects_its_machine_under_any_name_and_no_other() {
        for selector in ["shop", "van, shop", "shop&tier=store"] {
            let all = [bound(selector)];
            assert!(override_at(&all, &site("kiosk", 1)).is_some(), "{selector}");
            assert!(override_at(&all, &site("shop", 9)).is_none(), "{selector}");
        }
        for selector in ["sho*", "tier=store", "shop-2"] {
            assert!(override_at(&[bound(selector)], &site("shop-2", 9)).is_some(), "{selector}");
        }
        let all = [bound("shop"), TagOverride { priority: 5, ..bound("tier=store") }];
        assert_eq!(override_at(&all, &site("kiosk", 1)), Some(&all[0]));
    }

    #[test]
    fn a_hold_wins_over_a_canary_of_its_priority_whatever_their_names() {
        for [of_hold, of_canary] in [["a", "b"], ["b", "a"]] {
            let hold = TagOverride { name: of_hold.into(), hold: true, ..bound("shop") };
            let all = [hold, TagOverride { name: of_canary.into(), ..bound("shop") }];
            assert_eq!(override_at(&all, &site("shop", 1)), Some(&all[0]));
        }
    }

    #[test]
    fn only_the_canary_of_an_administrator_outranks_a_hold() {
        let hold = TagOverride { hold: true, ..bound("tier=store") };
        for (yields, winner) in [(true, 0), (false, 1)] {
            let all = [hold.clone(), TagOverride { priority: 9, yields, ..bound("shop") }];
            assert_eq!(override_at(&all, &site("shop", 1)), Some(&all[winner]));
        }
    }

    #[test]
    fn a_name_is_replaced_in_every_selector_and_nowhere_else() {
        let cases: [(&str, &[&str], &str); 5] = [
            ("shop,shop-2,name=shop", &["kiosk"], "kiosk,shop-2,name=shop"),
            ("tier=store & shop", &["shop", "kiosk"], "tier=store&shop,tier=store&kiosk"),
            ("shop,kiosk", &["kiosk"], "kiosk"),
            ("van,shop&tier=store", &[], "van"),
            ("shop", &[], ""),
        ];
        for (before, names, after) in cases {
            let item = with_names(&bound(before), "shop", names, NodeKey([1; 32]));
            assert_eq!(item.sites, after);
            let of_shop = item.nodes.values().filter(|node| **node == NodeKey([1; 32]));
            assert_eq!(of_shop.count(), names.len(), "{before}");
        }
    }
}

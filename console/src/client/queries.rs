//! Lists whose pages the member ends: those of sources, and those with expressions.

use codeco_api::fleet::Filter;
use codeco_api::{Question, Selection};
use codeco_protocol::api::{List, codes};
use serde::de::DeserializeOwned;
use ureq::http::Method;

use super::{Client, PAGES_MAX, query};
use crate::failure::{ExitClass, Failure};

impl Client {
    /// Reads all matches of a question, or as many as the filter's limit allows, and adds up their pages.
    pub(crate) fn select<T: DeserializeOwned>(
        &self,
        path: &str,
        filter: &Filter,
        question: &Question,
    ) -> Result<List<T>, Failure> {
        let mut selection = Selection { filter: filter.clone(), question: question.clone() };
        let mut list: List<T> = self.select_page(path, &selection)?;
        for _ in 1..PAGES_MAX {
            let listed = list.items.len() + list.query.as_ref().map_or(0, |query| query.rows.len());
            let room = filter.limit.map(|limit| limit.saturating_sub(u32::try_from(listed).unwrap_or(limit)));
            if list.continue_from.is_none() || room == Some(0) {
                break;
            }
            selection.filter.limit = room;
            selection.filter.continue_from = list.continue_from.take();
            append(&mut list, self.select_page(path, &selection)?);
        }
        Ok(list)
    }

    fn select_page<T: DeserializeOwned>(
        &self,
        path: &str,
        selection: &Selection,
    ) -> Result<List<T>, Failure> {
        let too_old = || {
            let message =
                format!("the member at {} is too old for --where, --columns and --count-by", self.server());
            Failure::new(ExitClass::Usage, codes::INVALID_REQUEST, message)
                .next("upgrade it, or filter `-o json` yourself; `codeco version` shows both versions")
        };
        let is_plain = selection.question.is_empty();
        match self.call_json::<List<T>>(&Method::GET, &format!("{path}{}", query(selection)), &[], None) {
            page if is_plain => page,
            // A member that has ignored the expressions has sent the whole list.
            Ok(page) if page.query.is_none() => Err(too_old()),
            Err(refusal)
                if refusal.body.code == codes::INVALID_REQUEST.as_str()
                    && refusal.body.message.contains("unknown field") =>
            {
                Err(too_old())
            }
            page => page,
        }
    }
}

fn append<T>(list: &mut List<T>, mut page: List<T>) {
    page.warnings.retain(|warning| !list.warnings.contains(warning));
    list.warnings.append(&mut page.warnings);
    list.items.append(&mut page.items);
    list.continue_from = page.continue_from;
    if let (Some(sum), Some(part)) = (&mut list.query, page.query) {
        sum.matched += part.matched;
        sum.not_matched += part.not_matched;
        sum.unknown += part.unknown;
        sum.rows.extend(part.rows);
        sum.silent = part.silent;
    }
}

//! Applies the applications of one request. Each is journalled by itself, so all that can be refused beforehand is
//! checked for all of them first.

use codeco_api::fleet::{ApiError, Applied};
use codeco_api::note_partial_change;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::CodecoApp;
use codeco_protocol::ids::AppUid;
use codeco_protocol::objects::{GivenObject, Pinned};

use super::fleet::MemberFleet;

impl MemberFleet {
    pub(super) async fn apply_all(
        &self,
        apps: &[CodecoApp],
        objects: &[GivenObject],
        if_generation: Option<u64>,
    ) -> Result<Vec<Applied>, ApiError> {
        let mut all = Vec::with_capacity(apps.len());
        for app in apps {
            all.push(self.pinned(app, objects).await?);
        }
        if all.len() > 1 {
            self.check_all(&all).await?;
        }
        let mut shared = Vec::with_capacity(all.len());
        for pinned in &all {
            shared.push(self.shared_objects(pinned, objects, apps).await?);
        }
        let names: Vec<String> = apps.iter().map(|app| format!("app/{}", app.metadata.name)).collect();
        let mut applied = Vec::with_capacity(apps.len());
        for (Pinned { app, parcels, warnings }, shared_objects) in all.into_iter().zip(shared) {
            match self.apply_one(&app, &parcels, if_generation).await {
                Ok(mut one) => {
                    one.warnings.extend(warnings);
                    applied.push(Applied { shared_objects, ..one });
                }
                Err(mut error) => {
                    note_partial_change(&mut error.body, "applied", &names, applied.len());
                    return Err(error);
                }
            }
        }
        Ok(applied)
    }

    async fn check_all(&self, apps: &[Pinned]) -> Result<(), ApiError> {
        let mut specs = Vec::with_capacity(apps.len());
        for Pinned { app, .. } in apps {
            let spec = app_spec(self.resolved(app)?, app, AppUid::random());
            self.ensure_owned(&spec.context.namespace, &spec.context.name).await?;
            specs.push(spec);
        }
        self.ensure_all_allowed(&specs).await
    }
}
